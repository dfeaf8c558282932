//! The HTTP server, with the routes that tests add and the record of all requests.

use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::request::Parts;
use axum::response::Response;
use parking_lot::Mutex;
use serde_json::Value;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::git::GitRepository;
use crate::hosted::Hosted;
use crate::limits::RateLimits;
use crate::message::{Reply, Request};
use crate::{api, smart_http};

/// Which Git host the fake imitates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Gitea, whose API is at `/api/v1`.
    Gitea,
    /// GitHub's Enterprise Server, whose API is at `/api/v3`.
    GitHub,
}

/// A running Git host. Dropping it stops the server and deletes the repositories.
pub struct FakeForge {
    /// The host's address, `http://127.0.0.1:PORT`.
    pub root: String,
    host: Arc<Host>,
    dir: TempDir,
    server: JoinHandle<()>,
}

type Handler = Arc<dyn Fn(&Request) -> Reply + Send + Sync>;

pub(crate) struct Host {
    pub(crate) dialect: Dialect,
    pub(crate) repositories: Mutex<Vec<Hosted>>,
    routes: Mutex<Vec<(String, Handler)>>,
    requests: Mutex<Vec<Request>>,
    limits: OnceLock<Arc<RateLimits>>,
}

impl FakeForge {
    /// Starts a host without repositories.
    pub async fn start(dialect: Dialect) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let root = format!("http://{}", listener.local_addr().expect("the socket is bound"));
        let host = Host {
            dialect,
            repositories: Mutex::default(),
            routes: Mutex::default(),
            requests: Mutex::default(),
            limits: OnceLock::new(),
        };
        let host = Arc::new(host);
        let router = Router::new().fallback(serve).with_state(Arc::clone(&host));
        let server = tokio::spawn(async { axum::serve(listener, router).await.expect("the server runs") });
        Self { root, host, dir: TempDir::new().expect("a temporary directory can be made"), server }
    }

    /// Creates an empty public repository named `OWNER/NAME`. The ids count from 1.
    pub fn create(&self, name: &str) -> Hosted {
        let mut all = self.host.repositories.lock();
        let id = all.len() as u64 + 1;
        let hosted =
            Hosted::new(id, self.root.clone(), name, GitRepository::create(&self.dir.path().join(id.to_string())));
        all.push(hosted.clone());
        hosted
    }

    /// From now on, the API has GitHub's rate limits and answers conditional requests. The limits' clock runs `speed`
    /// times as fast as tokio's.
    pub fn enforce_rate_limits(&self, speed: u32) -> Arc<RateLimits> {
        Arc::clone(self.host.limits.get_or_init(|| Arc::new(RateLimits::new(speed))))
    }

    /// Adds a route, which takes precedence over earlier routes and over the fake's own answers.
    ///
    /// A route looks like `GET /repos/*/app/pulls?state=open`. Its path omits the prefix of the API, `*` stands for one
    /// segment, and a request must have at least the route's query parameters. The handler may block.
    pub fn route(&self, route: &str, handler: impl Fn(&Request) -> Reply + Send + Sync + 'static) {
        self.host.routes.lock().push((route.to_owned(), Arc::new(handler)));
    }

    /// Adds a [route](Self::route) that always gives the same reply.
    pub fn answer(&self, route: &str, reply: Reply) {
        self.route(route, move |_| reply.clone());
    }

    /// Adds a [route](Self::route) that serves a list page by page. With a `key`, each page is wrapped in an object.
    pub fn list(&self, route: &str, key: Option<&'static str>, entries: Vec<Value>) {
        self.route(route, move |request| match key {
            Some(key) => Reply::json(serde_json::json!({ key: request.page(&entries) })),
            None => Reply::json(request.page(&entries)),
        });
    }

    /// Removes the routes that were added with exactly this text.
    pub fn remove_route(&self, route: &str) {
        self.host.routes.lock().retain(|(other, _)| other != route);
    }

    /// The requests so far that fit a [route](Self::route), oldest first.
    pub fn requests(&self, route: &str) -> Vec<Request> {
        self.host.requests.lock().iter().filter(|request| request.fits(route)).cloned().collect()
    }
}

impl Drop for FakeForge {
    fn drop(&mut self) {
        self.server.abort();
    }
}

impl Host {
    /// The repository that has not been deleted and fits a condition.
    pub(crate) fn find(&self, fits: impl Fn(&Hosted) -> bool) -> Option<Hosted> {
        self.repositories.lock().iter().find(|it| fits(it) && !it.state().is_deleted).cloned()
    }

    fn reply_to(&self, request: &Request) -> Reply {
        self.requests.lock().push(request.clone());
        let added = self.routes.lock().iter().rfind(|(route, _)| request.fits(route)).map(|(_, it)| Arc::clone(it));
        match added {
            Some(handler) => handler(request),
            None => {
                smart_http::reply(self, request).or_else(|| api::reply(self, request)).unwrap_or(Reply::status(404))
            }
        }
    }
}

async fn serve(State(host): State<Arc<Host>>, parts: Parts, body: Bytes) -> Response {
    let prefix = if host.dialect == Dialect::Gitea { "/api/v1" } else { "/api/v3" };
    let headers = parts.headers.iter().map(|(name, value)| (name.to_string(), value.to_str().unwrap_or("").to_owned()));
    let request = Request {
        method: parts.method.to_string(),
        path: parts.uri.path().strip_prefix(prefix).unwrap_or(parts.uri.path()).to_owned(),
        query: parts.uri.query().unwrap_or_default().to_owned(),
        headers: headers.collect(),
        body: body.to_vec(),
    };
    let is_api = parts.uri.path().starts_with(prefix);
    let answer = move || match host.limits.get().filter(|_| is_api) {
        Some(limits) => limits.apply(&request, || host.reply_to(&request)),
        None => host.reply_to(&request),
    };
    let reply = tokio::task::spawn_blocking(answer).await.unwrap_or(Reply::status(500));
    let mut response = Response::builder().status(reply.status);
    for (name, value) in reply.headers {
        response = response.header(name, value);
    }
    response.body(Body::from(reply.body)).expect("the reply has valid headers")
}
