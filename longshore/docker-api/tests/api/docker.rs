//! The server under test, and a client for its socket.

use std::path::PathBuf;

use axum::body::{Body, to_bytes};
use axum::http::{Request, Response};
use hyper::body::Incoming;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use longshore_client::{Client, Transport};
use longshore_docker_api::Config;
use longshore_fake_engine::{Played, Supervisors};
use longshore_memory_fleet::{ADMIN_TOKEN, Answer, Fleet, within};
use longshore_protocol::BlobHash;
use longshore_protocol::http::percent_encoded;
use longshore_supervisor::calls::{Cause, Program, Reply};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

pub(crate) type Stream = TokioIo<Upgraded>;

pub(crate) struct Docker {
    pub(crate) fleet: Fleet,
    pub(crate) supervisors: Supervisors,
    pub(crate) socket: PathBuf,
    stop: oneshot::Sender<()>,
    /// Returns how many containers were lost.
    server: JoinHandle<usize>,
}

impl Docker {
    pub(crate) async fn start() -> Self {
        let fleet = Fleet::builder().sandboxes().start().await;
        let supervisors = fleet.engine(0).play_supervisors(describe);
        let client = Client::new(Transport::http(&fleet.url(""), Some(ADMIN_TOKEN)).unwrap());
        let config = Config { network: vec!["none".to_owned()], reserved_bytes: 64 << 20, ..Config::default() };
        let socket = fleet.dir().join("docker.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        let (stop, stopped) = oneshot::channel();
        let serving = longshore_docker_api::serve(longshore_docker_api::Fleet::new(client, config), listener, stopped);
        Self { fleet, supervisors, socket, stop, server: tokio::spawn(async { serving.await.1 }) }
    }

    /// Checks that the server has lost this many containers, and leaves no sandbox behind.
    pub(crate) async fn check_and_stop(self, lost: usize) {
        self.stop.send(()).unwrap();
        assert_eq!(within("the server has stopped", self.server).await.unwrap(), lost);
        let client = Client::new(Transport::http(&self.fleet.url(""), Some(ADMIN_TOKEN)).unwrap());
        assert_eq!(client.sandboxes().await.unwrap().len(), 0);
        self.fleet.check_and_stop().await;
    }

    /// Sends a request such as `GET /info`, and returns when the head of the response has arrived.
    pub(crate) async fn open(&self, line: &str, headers: &[(&str, &str)], body: impl Into<Body>) -> Response<Incoming> {
        let (method, path) = line.split_once(' ').unwrap();
        let request = Request::builder().method(method).uri(path);
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let socket = TokioIo::new(UnixStream::connect(&self.socket).await.unwrap());
        let (mut sender, connection) = hyper::client::conn::http1::handshake(socket).await.unwrap();
        tokio::spawn(connection.with_upgrades());
        within(line, sender.send_request(request.body(body.into()).unwrap())).await.unwrap()
    }

    pub(crate) async fn ask(&self, line: &str) -> Answer {
        read(self.open(line, &[], ()).await).await
    }

    pub(crate) async fn post(&self, path: &str, body: Value) -> Answer {
        read(self.open(&format!("POST {path}"), &[], body.to_string()).await).await
    }

    pub(crate) async fn upgrade(&self, path: &str, body: Value) -> Stream {
        let headers = [("connection", "Upgrade"), ("upgrade", "tcp")];
        let response = self.open(&format!("POST {path}"), &headers, body.to_string()).await;
        assert_eq!(response.status(), 101);
        TokioIo::new(hyper::upgrade::on(response).await.unwrap())
    }

    /// Creates a container, by default of the image `app`, and returns its id.
    pub(crate) async fn create(&self, name: &str, mut settings: Value) -> String {
        settings.as_object_mut().unwrap().entry("Image").or_insert("app".into());
        id(&self.post(&format!("/containers/create?name={name}"), settings).await.ok())
    }

    /// Starts a container, and returns its program.
    pub(crate) async fn launch(&self, name: &str) -> Played {
        assert_eq!(self.ask(&format!("POST /containers/{name}/start")).await.ok().status, 204);
        within("the program starts", self.supervisors.started(|start| start.tag.is_some())).await
    }

    pub(crate) async fn run(&self, name: &str, settings: Value) -> Played {
        self.create(name, settings).await;
        self.launch(name).await
    }

    /// Waits for the next process that runs this program.
    pub(crate) async fn started(&self, program: &str) -> Played {
        within(program, self.supervisors.started(|start| start.argv[0] == program)).await
    }

    /// Creates a command, by default `command`, and returns its path.
    pub(crate) async fn exec(&self, name: &str, mut settings: Value) -> String {
        settings.as_object_mut().unwrap().entry("Cmd").or_insert(json!(["command"]));
        format!("/exec/{}", id(&self.post(&format!("/containers/{name}/exec"), settings).await.ok()))
    }

    pub(crate) async fn inspect(&self, name: &str) -> Value {
        self.ask(&format!("GET /containers/{name}/json")).await.ok().json()
    }

    /// Waits until a container does not run, and returns its exit code.
    pub(crate) async fn wait(&self, name: &str) -> Value {
        self.ask(&format!("POST /containers/{name}/wait")).await.ok().json()["StatusCode"].take()
    }

    /// One field of each entry of a list. `path` ends with `?` or `&`.
    pub(crate) async fn list(&self, path: &str, filters: &Value, pointer: &str) -> Vec<String> {
        let listed: Vec<Value> = self.ask(&format!("GET {path}{}", filtered(filters))).await.ok().parse();
        listed.iter().map(|entry| entry.pointer(pointer).unwrap().as_str().unwrap().to_owned()).collect()
    }
}

/// Every image runs `serve`, and has an id of its own.
fn describe(image: &str) -> Program {
    let image = json!({
        "Id": format!("sha256:{}", BlobHash::of(image.as_bytes())),
        "Architecture": "amd64",
        "Created": "1970-01-01T00:01:00Z",
        "Size": 1234,
        "Config": { "Cmd": ["serve", "all of it"], "Labels": { "from": "image" }, "Volumes": { "/work/cache": {} } },
    });
    Program { image: Some(image.to_string()), ..Program::default() }
}

pub(crate) async fn read(response: Response<Incoming>) -> Answer {
    let (head, body) = response.into_parts();
    let body = within("the response is complete", to_bytes(Body::new(body), usize::MAX)).await.unwrap();
    Answer { status: head.status, headers: head.headers, body: body.into() }
}

pub(crate) async fn read_to_end(stream: &mut Stream) -> Vec<u8> {
    let mut bytes = Vec::new();
    within("the stream ends", stream.read_to_end(&mut bytes)).await.unwrap();
    bytes
}

pub(crate) fn id(created: &Answer) -> String {
    created.json()["Id"].as_str().unwrap().to_owned()
}

/// An error response as `STATUS MESSAGE`.
pub(crate) fn refusal(answer: &Answer) -> String {
    format!("{} {}", answer.status.as_u16(), answer.json()["message"].as_str().unwrap_or_default())
}

pub(crate) fn filtered(filters: &Value) -> String {
    format!("filters={}", percent_encoded(&filters.to_string()))
}

pub(crate) fn failure(cause: Cause, reason: &str) -> Reply {
    Reply::Failed(cause.because(reason))
}

/// The frames of a multiplexed stream, each as `STREAM:TEXT`.
pub(crate) fn frames(mut bytes: &[u8]) -> Vec<String> {
    let mut frames = Vec::new();
    while let Some(([stream, _, _, _, length @ ..], rest)) = bytes.split_first_chunk::<8>() {
        let (text, rest) = rest.split_at(u32::from_be_bytes(*length) as usize);
        frames.push(format!("{stream}:{}", String::from_utf8_lossy(text)));
        bytes = rest;
    }
    assert_eq!(bytes, b"");
    frames
}

/// Asserts that `actual` has the fields of `expected`, at any depth.
#[track_caller]
pub(crate) fn assert_has(actual: &Value, expected: &Value) {
    fn part(actual: &Value, expected: &Value) -> Value {
        let Some(fields) = expected.as_object().filter(|it| !it.is_empty()) else { return actual.clone() };
        fields.iter().filter_map(|(key, value)| Some((key, part(actual.get(key)?, value)))).collect()
    }
    assert_eq!(part(actual, expected), *expected);
}
