//! The API requests for sandboxes. They use the same routes as E2B's SDKs.

use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use futures_util::stream::BoxStream;
use jiff::Timestamp;
use longshore_protocol::debug::{Data, DebugInput, DebugOutput, Terminal, TerminalSize};
use longshore_protocol::http::percent_encoded;
use longshore_wire::transport::{E2B_API_PATH, E2B_SANDBOX_PATH, IDEMPOTENCY_KEY};
use reqwest::Method;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::sync::mpsc;
use tokio_util::io::StreamReader;

use crate::api::Client;
use crate::error::ClientError;
use crate::transport::{Payload, Request};

/// The largest page of sandboxes that a coordinator returns.
const PAGE: usize = 100;

/// The largest frame that is read from a command's output stream. A coordinator's frames are a tenth of this size.
const FRAME_BYTES_MAX: u32 = 16 << 20;

const SIGINT: u8 = 2;
const SIGHUP: u8 = 1;
const SIGKILL: u8 = 9;

/// A sandbox, as the coordinator describes it.
#[derive(Debug, Serialize, Deserialize)]
pub struct Sandbox {
    /// The sandbox's id.
    #[serde(rename(deserialize = "sandboxID", serialize = "sandbox"))]
    pub id: String,
    /// The template from which the sandbox was created.
    #[serde(rename(deserialize = "templateID"))]
    pub template: String,
    /// `running` or `paused`.
    pub state: String,
    /// When the sandbox started.
    #[serde(rename(deserialize = "startedAt"))]
    pub started_at: Timestamp,
    /// When the sandbox times out.
    #[serde(rename(deserialize = "endAt"))]
    pub ends_at: Timestamp,
    metadata: Value,
    /// The sandbox's access token. Empty for a sandbox that comes from a list.
    #[serde(rename(deserialize = "envdAccessToken"), default, skip_serializing)]
    token: String,
}

/// A command in a sandbox.
pub struct Exec {
    /// The program and its arguments.
    pub argv: Vec<String>,
    /// The user who runs the command, if not the default user.
    pub user: Option<String>,
    /// The working directory, if not the default directory.
    pub workdir: Option<String>,
    /// The terminal's type and size, if the command gets a terminal.
    pub terminal: Option<Terminal>,
}

impl Client {
    /// Creates a sandbox. `wanted` is the request body that E2B's API defines.
    /// A repeated request with the same `key` gets the same sandbox.
    pub async fn create_sandbox(&self, wanted: &Value, key: Option<u64>) -> Result<Sandbox, ClientError> {
        let request = Request::post(format!("{E2B_API_PATH}/sandboxes")).json(wanted);
        let request = key.into_iter().fold(request, |request, key| request.header(IDEMPOTENCY_KEY, key.into()));
        self.fetch(request).await
    }

    /// Makes a sandbox run for at least this long from now, even if it is paused.
    pub async fn resume_sandbox(&self, id: &str, seconds: u64) -> Result<Sandbox, ClientError> {
        let path = format!("{E2B_API_PATH}/sandboxes/{id}/connect");
        self.fetch(Request::post(path).json(&json!({ "timeout": seconds }))).await
    }

    /// Pauses a sandbox.
    pub async fn pause_sandbox(&self, id: &str) -> Result<(), ClientError> {
        self.send(Request::post(format!("{E2B_API_PATH}/sandboxes/{id}/pause")).json(&json!({}))).await.map(drop)
    }

    /// Uploads the tar of a project under `name`, unless the coordinator has it.
    pub async fn upload_project(&self, name: &str, tar: tokio::fs::File, bytes: u64) -> Result<(), ClientError> {
        let offer: Value = self.get(format!("{E2B_API_PATH}/templates/project/files/{name}")).await?;
        if offer["present"] == true {
            return Ok(());
        }
        let path = format!("{E2B_API_PATH}/uploads/{}", text(&offer["url"]).rsplit('/').next().unwrap_or_default());
        self.send(Request::new(Method::PUT, path).payload(Payload::File(tar, bytes))).await.map(drop)
    }

    /// Lists the sandboxes, newest first.
    pub async fn sandboxes(&self) -> Result<Vec<Sandbox>, ClientError> {
        let mut all: Vec<Sandbox> = Vec::new();
        loop {
            let after = all.last().map_or_default(|last| format!("&nextToken={}", last.id));
            let page = self.get::<Vec<Sandbox>>(format!("{E2B_API_PATH}/v2/sandboxes?limit={PAGE}{after}")).await;
            let page = page.map_err(|error| error.or_too_old("sandboxes"))?;
            let is_last = page.len() < PAGE;
            all.extend(page);
            if is_last {
                return Ok(all);
            }
        }
    }

    /// Returns a sandbox with its access token. A paused sandbox is resumed with a timeout of one hour.
    pub async fn open_sandbox(&self, id: &str) -> Result<Sandbox, ClientError> {
        match self.get::<Sandbox>(format!("{E2B_API_PATH}/sandboxes/{id}")).await? {
            sandbox if sandbox.state == "running" => Ok(sandbox),
            _ => self.resume_sandbox(id, 3600).await,
        }
    }

    /// Forks a sandbox `count` times. Returns each fork, or the reason why it did not start.
    pub async fn fork_sandbox(
        &self,
        id: &str,
        count: u32,
        seconds: u64,
    ) -> Result<Vec<Result<Sandbox, String>>, ClientError> {
        let request = Request::post(format!("{E2B_API_PATH}/sandboxes/{id}/fork"))
            .json(&json!({ "count": count, "timeout": seconds }));
        let forks: Vec<Value> = self.fetch(request).await?;
        let fork = |fork: Value| Sandbox::deserialize(&fork["sandbox"]).map_err(|_| text(&fork["error"]["message"]));
        Ok(forks.into_iter().map(fork).collect())
    }

    /// Kills a sandbox.
    pub async fn kill_sandbox(&self, id: &str) -> Result<(), ClientError> {
        self.send(Request::new(Method::DELETE, format!("{E2B_API_PATH}/sandboxes/{id}"))).await.map(drop)
    }

    /// Uploads `file`, whose size is `bytes`, to `path` in a sandbox.
    pub async fn write_file(
        &self,
        sandbox: &Sandbox,
        path: &str,
        file: tokio::fs::File,
        bytes: u64,
    ) -> Result<(), ClientError> {
        let request = Request::post(files(path)).payload(Payload::File(file, bytes));
        self.send(sandbox.inside(request)).await.map(drop)
    }

    /// Streams the content of a file in a sandbox.
    pub async fn read_file(
        &self,
        sandbox: &Sandbox,
        path: &str,
    ) -> Result<BoxStream<'static, Result<Bytes, String>>, ClientError> {
        Ok(self.send(sandbox.inside(Request::get(files(path)))).await?.body)
    }

    /// Runs a command, and returns after its last output. If `outputs` is closed earlier, the command gets SIGHUP.
    pub async fn exec(
        &self,
        sandbox: &Sandbox,
        exec: &Exec,
        inputs: mpsc::Receiver<DebugInput>,
        outputs: mpsc::Sender<DebugOutput>,
    ) -> Result<(), ClientError> {
        let started = self.send(sandbox.inside(start(exec))).await?;
        let mut frames = StreamReader::new(started.body.map_err(io::Error::other));
        let pid = next_event(&mut frames).await?["start"]["pid"].clone();
        drop(outputs.send(DebugOutput::Ready).await);
        tokio::select! {
            received = receive(frames, &outputs) => received,
            error = self.send_inputs_to(sandbox, &pid, inputs) => {
                // Kill the command, because it must not continue with part of its input missing.
                if let Err(error) = self.tell(sandbox, "SendSignal", &pid, json!({ "signal": SIGKILL })).await {
                    tracing::debug!(%error, "cannot kill the command in the sandbox");
                }
                Err(ClientError::InSandbox { reason: format!("a part of the input may be lost: {error}"), is_users: false })
            }
            () = outputs.closed() => {
                if let Err(error) = self.tell(sandbox, "SendSignal", &pid, json!({ "signal": SIGHUP })).await {
                    tracing::debug!(%error, "cannot send SIGHUP to the command in the sandbox");
                }
                Ok(())
            }
        }
    }

    /// Forwards input to a command in a sandbox. Returns only if some input might have been lost. Refused input is
    /// ignored: it means that the command has ended or closed its stdin, which the output stream shows.
    async fn send_inputs_to(
        &self,
        sandbox: &Sandbox,
        pid: &Value,
        mut inputs: mpsc::Receiver<DebugInput>,
    ) -> ClientError {
        while let Some(input) = inputs.recv().await {
            let has_bytes = matches!(input, DebugInput::Stdin { .. } | DebugInput::StdinEnd);
            let (name, message) = match input {
                DebugInput::Stdin { data } => ("SendInput", json!({ "input": { "stdin": STANDARD.encode(data.0) } })),
                DebugInput::StdinEnd => ("CloseStdin", json!({})),
                DebugInput::Resize(size) => ("Update", json!({ "pty": pty(size) })),
                DebugInput::Interrupt => ("SendSignal", json!({ "signal": SIGINT })),
            };
            match self.tell(sandbox, name, pid, message).await {
                Err(error) if has_bytes && !error.is_users_fault() => return error,
                Ok(()) | Err(_) => {}
            }
        }
        std::future::pending().await
    }

    async fn tell(&self, sandbox: &Sandbox, name: &str, pid: &Value, mut message: Value) -> Result<(), ClientError> {
        message["process"] = json!({ "pid": pid });
        let request = Request::post(format!("{E2B_SANDBOX_PATH}/process.Process/{name}")).json(&message);
        self.fetch::<Value>(sandbox.inside(request)).await.map(drop)
    }
}

impl Sandbox {
    fn inside(&self, request: Request) -> Request {
        let headers = [("e2b-sandbox-id", &self.id), ("x-access-token", &self.token)];
        let valid =
            headers.into_iter().filter_map(|(name, value)| Some((HeaderName::from_static(name), value.parse().ok()?)));
        valid.fold(request, |request, (name, value)| request.header(name, value))
    }
}

/// The field `network` of a request for a sandbox, for `none`, `internet` or a list of hosts.
pub fn network(words: &[String]) -> Value {
    match words {
        [word] if word == "internet" => json!({}),
        [word] if word == "none" => json!({ "denyOut": ["0.0.0.0/0"] }),
        hosts => json!({ "denyOut": ["0.0.0.0/0"], "allowOut": hosts }),
    }
}

fn start(exec: &Exec) -> Request {
    let envs: Value = exec.terminal.iter().map(|terminal| ("TERM", terminal.name.as_str())).collect();
    let process = json!({ "cmd": exec.argv.first(), "args": exec.argv.get(1..), "cwd": exec.workdir, "envs": envs });
    let pty = exec.terminal.as_ref().map(|terminal| pty(terminal.size));
    let message = json!({ "process": process, "stdin": true, "pty": pty, "unlimitedOutput": true }).to_string();
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes();
    let request = Request::post(format!("{E2B_SANDBOX_PATH}/process.Process/Start"))
        .header(CONTENT_TYPE, HeaderValue::from_static("application/connect+json"))
        .payload(Payload::Bytes([&[0], &length[..], message.as_bytes()].concat()));
    // Send the user name as Basic authentication. The request also gets a second `Authorization` header with the API
    // token, but the routes inside a sandbox ignore that header.
    let user =
        exec.user.as_ref().and_then(|user| format!("Basic {}", STANDARD.encode(format!("{user}:"))).parse().ok());
    user.into_iter().fold(request, |request, user| request.header(AUTHORIZATION, user))
}

async fn receive(mut frames: impl AsyncRead + Unpin, outputs: &mpsc::Sender<DebugOutput>) -> Result<(), ClientError> {
    loop {
        let event = next_event(&mut frames).await?;
        let data = |stream: &str| Some(Data(STANDARD.decode(event["data"][stream].as_str()?).ok()?));
        let output = match (data("stdout").or_else(|| data("pty")), data("stderr"), event["end"]["exitCode"].as_u64()) {
            (Some(data), ..) => DebugOutput::Stdout { data },
            (_, Some(data), _) => DebugOutput::Stderr { data },
            (.., Some(code)) => {
                return outputs.send(DebugOutput::Exit { code: code.try_into().unwrap_or(u8::MAX) }).await.or(Ok(()));
            }
            _ => continue,
        };
        drop(outputs.send(output).await);
    }
}

/// Reads the next event of a command. The end of the stream counts as an error.
async fn next_event(frames: &mut (impl AsyncRead + Unpin)) -> Result<Value, ClientError> {
    let frame = async {
        frames.read_u8().await?;
        let mut json = vec![0; frames.read_u32().await?.min(FRAME_BYTES_MAX) as usize];
        frames.read_exact(&mut json).await?;
        Ok::<Value, io::Error>(serde_json::from_slice(&json)?)
    };
    let mut frame = frame.await.map_err(|error| ClientError::SessionLost { reason: error.to_string() })?;
    match (frame["event"].take(), &frame["error"]) {
        (Value::Null, error) => {
            Err(ClientError::InSandbox { reason: text(&error["message"]), is_users: error["code"] != "internal" })
        }
        (event, _) => Ok(event),
    }
}

fn pty(size: TerminalSize) -> Value {
    json!({ "size": { "rows": size.rows, "cols": size.columns } })
}

fn files(path: &str) -> String {
    format!("{E2B_SANDBOX_PATH}/files?path={}", percent_encoded(path))
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
