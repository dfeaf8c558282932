//! A careful client of sandboxes: it starts each command once, and connects to it again after any fault.
//!
//! `tests/chaos` includes this file.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tokio::time::sleep;

/// The pause between retries.
const PAUSE: Duration = Duration::from_millis(300);

/// A file to which each command appends its number when it starts.
const STARTS: &str = "/tmp/starts";

pub(crate) struct Request {
    pub(crate) method: &'static str,
    pub(crate) path: String,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: Vec<u8>,
}

/// How requests reach a coordinator.
pub(crate) trait Transport {
    /// Sends the request once. Returns the status, and as much of the body as arrived.
    fn send(&mut self, request: &Request) -> impl Future<Output = Option<(u16, Vec<u8>)>> + Send;
}

#[derive(Clone, Debug)]
pub(crate) struct Sandbox {
    pub(crate) id: String,
    token: String,
}

#[derive(Debug)]
pub(crate) enum Trouble {
    /// The sandbox has ended, for this reason.
    Gone(String),
    /// The sandbox has violated one of Longshore's guarantees.
    Wrong(String),
}

pub(crate) struct Client<T> {
    transport: T,
    /// How many times the client has reconnected to a command.
    pub(crate) reconnects: u64,
}

/// What one response says about a command.
#[derive(Default)]
struct Heard {
    has_started: bool,
    output: String,
    exit: Option<u64>,
    error: Value,
}

impl<T: Transport> Client<T> {
    pub(crate) fn new(transport: T) -> Self {
        Self { transport, reconnects: 0 }
    }

    /// Retries an API request until it gets a final response. The request may therefore take effect twice.
    pub(crate) async fn ask(&mut self, method: &'static str, path: &str, body: Value) -> Result<Value, Trouble> {
        let request =
            Request { method, path: format!("/e2b{path}"), headers: Vec::new(), body: body.to_string().into() };
        loop {
            let (status, body) = self.transport.send(&request).await.unwrap_or((503, Vec::new()));
            let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
            match status {
                // 409: the sandbox is paused already.
                409 if path.ends_with("/pause") => return Ok(answer),
                200..300 if status == 204 || !answer.is_null() => return Ok(answer),
                404 | 410 => return Err(Trouble::Gone(answer["message"].to_string())),
                200..300 | 429 | 500.. => sleep(PAUSE).await,
                _ => return Err(Trouble::Wrong(format!("{path} is answered with {status}: {answer}"))),
            }
        }
    }

    pub(crate) async fn create(&mut self, wanted: Value) -> Result<Sandbox, Trouble> {
        self.ask("POST", "/sandboxes", wanted).await.map(|made| Sandbox::of(&made))
    }

    pub(crate) async fn kill(&mut self, sandbox: &Sandbox) -> Result<(), Trouble> {
        match self.ask("DELETE", &format!("/sandboxes/{}", sandbox.id), json!({})).await {
            Ok(_) | Err(Trouble::Gone(_)) => Ok(()),
            Err(wrong) => Err(wrong),
        }
    }

    /// Runs a command that prints before and after a sleep, and checks its output. Returns `false` if the start request
    /// never reached the sandbox.
    pub(crate) async fn work(&mut self, sandbox: &Sandbox, number: u64, lines: u64, ms: u64) -> Result<bool, Trouble> {
        let script = format!("echo {number} >> {STARTS}; seq {lines}; sleep {}; seq {lines}", ms as f64 / 1000.0);
        let expected = (1..=lines).map(|line| format!("{line}\n")).collect::<Vec<_>>().concat().repeat(2);
        match self.run(sandbox, &number.to_string(), &script).await? {
            Some(output) if output != expected => Err(Trouble::Wrong(format!("command {number} printed {output:?}"))),
            output => Ok(output.is_some()),
        }
    }

    /// Checks that no command started twice, and that every command in `finished` did start. Returns how many other
    /// commands started.
    pub(crate) async fn check_starts(&mut self, sandbox: &Sandbox, finished: &[u64]) -> Result<usize, Trouble> {
        let script = format!("echo 0 >> {STARTS}; cat {STARTS}");
        let starts = loop {
            if let Some(starts) = self.run(sandbox, "starts", &script).await? {
                break starts;
            }
            sleep(PAUSE).await;
        };
        let all: Vec<u64> = starts.lines().filter_map(|line| line.parse().ok()).filter(|number| *number > 0).collect();
        let once: BTreeSet<_> = all.iter().collect();
        if once.len() < all.len() || finished.iter().any(|number| !once.contains(number)) {
            return Err(Trouble::Wrong(format!("{finished:?} have finished, and {all:?} have started")));
        }
        Ok(all.len() - finished.len())
    }

    /// Runs a command that must pass, and returns its output. Returns `None` if the start request never reached the
    /// sandbox.
    async fn run(&mut self, sandbox: &Sandbox, tag: &str, script: &str) -> Result<Option<String>, Trouble> {
        let start = json!({ "process": { "cmd": "/bin/sh", "args": ["-c", script] }, "tag": tag, "stdin": false });
        let mut request = sandbox.call("Start", &start);
        let mut earlier = Vec::<Heard>::new();
        loop {
            let response = self.transport.send(&request).await;
            let heard = response.map_or_default(|(status, body)| Heard::of(status, &body));
            self.reconnects += u64::from(heard.has_started && !earlier.is_empty());
            let message = heard.error["message"].as_str().unwrap_or_default();
            match heard.exit {
                Some(0) if earlier.iter().all(|part| heard.output.starts_with(&part.output)) => {
                    return Ok(Some(heard.output));
                }
                Some(code) => {
                    return Err(Trouble::Wrong(format!("command {tag} ended with {code}, or changed its output")));
                }
                None if message.contains("was not found") => return Err(Trouble::Gone(message.to_owned())),
                None if heard.error["code"] != "not_found" => earlier.push(heard),
                None if earlier.iter().any(|part| part.has_started) => {
                    return Err(Trouble::Wrong(format!("command {tag} has started, and is forgotten")));
                }
                None => return Ok(None),
            }
            request = sandbox.call("Connect", &json!({ "process": { "tag": tag } }));
            sleep(PAUSE).await;
        }
    }
}

impl Sandbox {
    pub(crate) fn of(described: &Value) -> Self {
        let text = |key: &str| described[key].as_str().unwrap_or_default().to_owned();
        Self { id: text("sandboxID"), token: text("envdAccessToken") }
    }

    fn call(&self, name: &str, message: &Value) -> Request {
        let message = message.to_string();
        let stream = "application/connect+json".to_owned();
        let length = u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes();
        Request {
            method: "POST",
            path: format!("/e2b/sandbox/process.Process/{name}"),
            headers: vec![
                ("e2b-sandbox-id", self.id.clone()),
                ("x-access-token", self.token.clone()),
                ("content-type", stream),
            ],
            body: [&[0], &length[..], message.as_bytes()].concat(),
        }
    }
}

impl Heard {
    fn of(status: u16, body: &[u8]) -> Self {
        if status != 200 {
            return Self { error: serde_json::from_slice(body).unwrap_or_default(), ..Self::default() };
        }
        let mut heard = Self::default();
        let mut rest = body;
        while let Some(([_, length @ ..], frames)) = rest.split_first_chunk::<5>()
            && let Some((json, frames)) = frames.split_at_checked(u32::from_be_bytes(*length) as usize)
        {
            let mut frame: Value = serde_json::from_slice(json).unwrap_or_default();
            let event = frame["event"].take();
            for data in ["stdout", "stderr"].iter().filter_map(|stream| event["data"][stream].as_str()) {
                heard.output += &String::from_utf8_lossy(&STANDARD.decode(data).unwrap_or_default());
            }
            heard.has_started |= event["start"].is_object();
            heard.exit = heard.exit.or(event["end"]["exitCode"].as_u64());
            heard.error = frame["error"].take();
            rest = frames;
        }
        heard
    }
}
