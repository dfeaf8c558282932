//! A fake Engine that has only images, over HTTP.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use axum::body::{Body, Bytes};
use axum::extract::{Query, State};
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use futures_util::{StreamExt as _, stream};
use longshore_worker_docker::DockerEngine;
use serde_json::{Value, json};
use tokio::net::UnixListener;
use tokio::sync::broadcast;
use tokio_stream::wrappers::BroadcastStream;

/// More events than any test produces.
const EVENTS_MAX: usize = 64;

#[derive(Clone)]
pub(crate) struct Store {
    state: Arc<Mutex<Images>>,
    dir: Arc<tempfile::TempDir>,
}

struct Images {
    /// Each image was made from the one before it. An image without a name shows as `<none>`.
    here: Vec<(String, Option<String>)>,
    made: u64,
    listings: u32,
    failing: u32,
    /// The last events, which a new listener gets first.
    told: Vec<Value>,
    events: broadcast::Sender<Value>,
}

impl Store {
    pub(crate) fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("sock")).unwrap();
        let events = broadcast::Sender::new(EVENTS_MAX);
        let state = Arc::new(Mutex::new(Images {
            here: Vec::new(),
            made: 0,
            listings: 0,
            failing: 0,
            told: Vec::new(),
            events,
        }));
        let store = Self { state, dir: Arc::new(dir) };
        let app = Router::new().fallback(answer).with_state(store.clone());
        tokio::spawn(async move { axum::serve(listener, app).await });
        store
    }

    pub(crate) async fn connect(&self) -> DockerEngine {
        DockerEngine::connect(Some(&format!("unix://{}", self.dir.path().join("sock").display()))).await.unwrap()
    }

    fn lock(&self) -> MutexGuard<'_, Images> {
        self.state.lock().unwrap()
    }

    /// Commits an image that is made from the last one.
    pub(crate) fn commit(&self, name: &str) {
        let mut store = self.lock();
        store.made += 1;
        let id = format!("sha256:{:064}", store.made);
        store.here.push((id.clone(), Some(name.to_owned())));
        store.tell("tag", &id, name);
    }

    /// Removes an image, as `docker rmi` does.
    pub(crate) fn remove(&self, reference: &str) -> Option<Value> {
        self.lock().remove(reference)
    }

    /// The number of images, including untagged ones.
    pub(crate) fn images(&self) -> usize {
        self.lock().here.len()
    }

    /// How many times a client has listed all snapshots.
    pub(crate) fn listings(&self) -> u32 {
        self.lock().listings
    }

    pub(crate) fn fail_listings(&self, times: u32) {
        self.lock().failing = times;
    }

    pub(crate) fn break_events_off(&self) {
        self.lock().events = broadcast::Sender::new(EVENTS_MAX);
    }
}

impl Images {
    fn find(&self, reference: &str) -> Option<usize> {
        self.here.iter().position(|(id, name)| id == reference || name.as_deref() == Some(reference))
    }

    fn remove(&mut self, reference: &str) -> Option<Value> {
        let at = self.find(reference)?;
        let (id, name) = self.here[at].clone();
        let mut told = Vec::new();
        if let Some(name) = name {
            self.tell("untag", &id, &name);
            told.push(json!({ "Untagged": name }));
        }
        // The image is always reported as deleted. But if it is removed by name and another image was made from it, it
        // stays without a name.
        if reference != id && at + 1 < self.here.len() {
            self.here[at].1 = None;
        } else {
            self.here.remove(at);
        }
        self.tell("delete", &id, &id);
        told.push(json!({ "Deleted": id }));
        Some(Value::Array(told))
    }

    fn tell(&mut self, action: &str, id: &str, name: &str) {
        let actor = json!({ "ID": id, "Attributes": { "name": name } });
        let event = json!({ "Type": "image", "Action": action, "Actor": actor, "scope": "local" });
        self.told.push(event.clone());
        // Ignore a send error, which means that nobody is subscribed to events.
        let _ = self.events.send(event);
    }

    fn list(&mut self, filters: &str) -> Response {
        if !filters.contains("longshore/*") {
            return Json(json!([])).into_response();
        }
        self.listings += 1;
        if self.failing > 0 {
            self.failing -= 1;
            return refusal("NotFound: content digest sha256:94d961f6: not found");
        }
        let images = self.here.iter().enumerate().filter_map(|(at, (id, name))| {
            let name = name.as_ref().filter(|name| name.starts_with("longshore/"))?;
            Some(json!({
                "Id": id, "ParentId": "", "RepoTags": [name], "RepoDigests": [], "Created": at, "Size": 1,
                "SharedSize": -1, "Labels": {}, "Containers": 0,
            }))
        });
        Json(images.collect::<Value>()).into_response()
    }
}

fn refusal(message: &str) -> Response {
    (StatusCode::NOT_FOUND, Json(json!({ "message": message }))).into_response()
}

async fn answer(
    State(store): State<Store>,
    method: Method,
    uri: Uri,
    Query(query): Query<HashMap<String, String>>,
) -> Response {
    // Strip the API version from the path, if it has one.
    let path = uri.path();
    let path = path.find("/v1.").map_or(path, |_| path[1..].find('/').map_or("", |at| &path[at + 1..]));
    let mut images = store.lock();
    if path == "/version" {
        return Json(json!({ "Version": "28.5.2", "ApiVersion": "1.51", "MinAPIVersion": "1.24" })).into_response();
    }
    if path == "/events" {
        let told = stream::iter(images.told.clone()).map(Ok);
        let events = told.chain(BroadcastStream::new(images.events.subscribe()));
        let lines = events.map(|event| event.map(|event| Bytes::from(format!("{event}\n"))));
        return Body::from_stream(lines).into_response();
    }
    if path == "/images/json" {
        return images.list(query.get("filters").map_or("", String::as_str));
    }
    let Some(reference) = path.strip_prefix("/images/") else { return refusal("page not found") };
    let answer = match method {
        Method::DELETE => images.remove(reference),
        _ => reference.strip_suffix("/json").and_then(|reference| images.find(reference)).map(|at| {
            let (id, name) = &images.here[at];
            json!({ "Id": id, "RepoTags": name.as_slice() })
        }),
    };
    answer.map_or_else(|| refusal(&format!("No such image: {reference}")), |answer| Json(answer).into_response())
}
