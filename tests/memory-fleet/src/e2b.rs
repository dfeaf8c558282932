//! A client of sandboxes, which speaks E2B's protocol.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};

use crate::{ADMIN_TOKEN, Answer, Fleet};

/// E2B's API, as the holder of one key sees it. Paths are relative to `/e2b`.
#[derive(Clone, Debug)]
pub struct E2b {
    http: reqwest::Client,
    url: String,
    key: String,
}

/// A sandbox that a test has created.
#[derive(Clone, Debug)]
pub struct Sandbox {
    api: E2b,
    /// The sandbox's id.
    pub id: String,
    /// The sandbox's access token.
    pub token: String,
    /// What the API said about the sandbox when it was created.
    pub created: Value,
}

impl Fleet {
    /// E2B's API with the admin token as the key.
    pub fn e2b(&self) -> E2b {
        self.e2b_as(ADMIN_TOKEN)
    }

    /// E2B's API with this key.
    pub fn e2b_as(&self, key: &str) -> E2b {
        E2b { http: self.http.clone(), url: self.url("/e2b"), key: key.to_owned() }
    }
}

impl E2b {
    /// Builds a request with the key. Send it with [`Answer::of`].
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, format!("{}{path}", self.url)).header("x-api-key", &self.key)
    }

    /// Sends `GET`.
    pub async fn get(&self, path: &str) -> Answer {
        Answer::of(self.request(Method::GET, path)).await
    }

    /// Sends `POST`.
    pub async fn post(&self, path: &str, body: &Value) -> Answer {
        Answer::of(self.request(Method::POST, path).json(body)).await
    }

    /// Sends `DELETE`.
    pub async fn delete(&self, path: &str) -> Answer {
        Answer::of(self.request(Method::DELETE, path)).await
    }

    /// Creates a sandbox. The request must succeed.
    pub async fn create(&self, wanted: &Value) -> Sandbox {
        self.sandbox(self.post("/sandboxes", wanted).await.ok().json())
    }

    /// The sandbox that a response describes.
    pub fn sandbox(&self, created: Value) -> Sandbox {
        let text = |key: &str| created[key].as_str().unwrap_or_else(|| panic!("no {key} in {created}")).to_owned();
        Sandbox { api: self.clone(), id: text("sandboxID"), token: text("envdAccessToken"), created }
    }
}

impl Sandbox {
    /// Asks the API about the sandbox.
    pub async fn show(&self) -> Answer {
        self.api.get(&format!("/sandboxes/{}", self.id)).await
    }

    /// Asks the API for an action such as `pause`, `connect` or `timeout`.
    pub async fn post(&self, action: &str, body: &Value) -> Answer {
        self.api.post(&format!("/sandboxes/{}/{action}", self.id), body).await
    }

    /// Replaces the sandbox's network settings.
    pub async fn set_network(&self, network: &Value) -> Answer {
        Answer::of(self.api.request(Method::PUT, &format!("/sandboxes/{}/network", self.id)).json(network)).await
    }

    /// Kills the sandbox.
    pub async fn kill(&self) -> Answer {
        self.api.delete(&format!("/sandboxes/{}", self.id)).await
    }

    /// The container of one of the sandbox's services.
    #[must_use]
    pub fn service(&self, name: &str) -> Self {
        Self { id: format!("{}-{name}", self.id), ..self.clone() }
    }

    /// Builds a request for the sandbox's processes, files or ports, with its id but without its token.
    pub fn addressed(&self, method: Method, path: &str) -> RequestBuilder {
        self.api.http.request(method, format!("{}/sandbox{path}", self.api.url)).header("e2b-sandbox-id", &self.id)
    }

    /// Like [`addressed`](Self::addressed), with the sandbox's token.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.addressed(method, path).header("x-access-token", &self.token)
    }

    /// Makes an RPC with one response, such as `process.Process/List`.
    pub async fn rpc(&self, name: &str, message: &Value) -> Answer {
        Answer::of(self.request(Method::POST, &format!("/{name}")).json(message)).await
    }

    /// Builds an RPC whose response is a stream. Read it with [`frames`].
    pub fn streaming(&self, name: &str, message: &Value) -> RequestBuilder {
        let message = message.to_string();
        let length = u32::try_from(message.len()).expect("a short message").to_be_bytes();
        let request = self.request(Method::POST, &format!("/{name}"));
        request
            .header("content-type", "application/connect+json")
            .body([&[0], &length[..], message.as_bytes()].concat())
    }

    /// Builds the RPC that starts a script as the SDKs do.
    pub fn starting(&self, script: &str) -> RequestBuilder {
        let process = json!({ "cmd": "/bin/bash", "args": ["-l", "-c", script] });
        self.streaming("process.Process/Start", &json!({ "process": process }))
    }

    /// Runs a script, which must pass, and returns its standard output.
    pub async fn run(&self, script: &str) -> String {
        let all = frames(self.starting(script)).await;
        assert!(all.iter().any(|frame| frame["event"]["end"]["exitCode"] == 0), "{script}: {all:?}");
        output_of(&all, "stdout")
    }

    /// Downloads a file.
    pub async fn read(&self, path: &str) -> Answer {
        Answer::of(self.request(Method::GET, "/files").query(&[("path", path)])).await
    }

    /// Uploads a file.
    pub async fn write(&self, path: &str, content: impl Into<reqwest::Body>) -> Answer {
        Answer::of(self.request(Method::POST, "/files").query(&[("path", path)]).body(content)).await
    }
}

/// Sends a streaming RPC, and returns the messages of its response. The last one has the error, if there is one.
pub async fn frames(request: RequestBuilder) -> Vec<Value> {
    let answer = Answer::of(request).await.ok();
    let mut rest = &answer.body[..];
    let mut all = Vec::new();
    while let Some(([flag, length @ ..], after)) = rest.split_first_chunk::<5>() {
        let (message, after) = after.split_at(u32::from_be_bytes(*length) as usize);
        assert_eq!(*flag, if after.is_empty() { 2 } else { 0 }, "exactly the last frame is marked as the end");
        all.push(serde_json::from_slice(message).expect("a frame holds JSON"));
        rest = after;
    }
    all
}

/// What a process has written to `stdout`, `stderr` or `pty`.
pub fn output_of(frames: &[Value], stream: &str) -> String {
    let pieces = frames.iter().filter_map(|frame| frame["event"]["data"][stream].as_str());
    let bytes: Vec<u8> = pieces.flat_map(|piece| STANDARD.decode(piece).expect("output is base64")).collect();
    String::from_utf8_lossy(&bytes).into_owned()
}
