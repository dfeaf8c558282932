//! P34: sandbox clients that run one command after another while a chaos test injects its fault.

#[path = "../sim/src/agent/client.rs"]
mod client;

use futures_util::future::join_all;
use longshore_tests::Fleet;
use longshore_tests::wait::PATIENCE;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use self::client::{Client, Request, Sandbox, Transport, Trouble};

/// An image that has bash. `scripts/chaos.sh` builds it.
const IMAGE: &str = "longshore-test/sandbox:latest";

/// Two series of commands run side by side in a sandbox. Each entry gives a command's line count and duration in ms. A
/// fault then strikes during a long command, and between two short ones.
const LANES: [Work; 2] = [Work { lines: 20_000, ms: 4_000 }, Work { lines: 10, ms: 20 }];

/// How many lines a command prints, and how long it runs.
#[derive(Clone, Copy)]
struct Work {
    lines: u64,
    ms: u64,
}

/// Whether the clients notice a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Streams {
    Break,
    Hold,
}

pub(crate) struct Agents {
    api: Http,
    /// Each sandbox, with the tasks that run its series of commands.
    sandboxes: Vec<(Sandbox, Vec<JoinHandle<Lane>>)>,
    stop: CancellationToken,
}

#[derive(Default)]
struct Lane {
    finished: Vec<u64>,
    /// How many commands' start requests did not arrive.
    unsent: u64,
    reconnects: u64,
}

#[derive(Clone)]
struct Http {
    client: reqwest::Client,
    url: String,
}

impl Agents {
    /// Starts a sandbox with internet access and one without, and waits until each has run a command.
    pub(crate) async fn start(fleet: &Fleet) -> Self {
        let client = longshore_protocol::http::plain().no_proxy().build().expect("no TLS to set up");
        let api = Http { client, url: fleet.url("") };
        let stop = CancellationToken::new();
        let mut sandboxes = Vec::new();
        for internet in [false, true] {
            let mut client = Client::new(api.clone());
            let wanted = json!({ "templateID": IMAGE, "timeout": 3600, "allow_internet_access": internet });
            let sandbox = must(client.create(wanted)).await;
            let lane = |(first, work)| tokio::spawn(run_lane(api.clone(), sandbox.clone(), first, work, stop.clone()));
            let lanes = (1..).zip(LANES).map(lane).collect();
            must(client.work(&sandbox, 0, 1, 500)).await;
            sandboxes.push((sandbox, lanes));
        }
        Self { api, sandboxes, stop }
    }

    /// Checks that no command ran twice, and kills the sandboxes. Returns what was done, in words.
    pub(crate) async fn finish(self, streams: Streams) -> String {
        self.stop.cancel();
        let mut client = Client::new(self.api);
        let mut commands = 0;
        let mut unsent = 0;
        let mut reconnects = 0;
        for (sandbox, lanes) in self.sandboxes {
            let mut finished = Vec::new();
            for lane in join_all(lanes).await {
                let lane = lane.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
                finished.extend(lane.finished);
                unsent += lane.unsent;
                reconnects += lane.reconnects;
            }
            commands += finished.len();
            assert_eq!(must(client.check_starts(&sandbox, &finished)).await, 0, "commands ran unseen");
            must(client.kill(&sandbox)).await;
        }
        assert_eq!(reconnects + unsent > 0, streams == Streams::Break, "{reconnects} reconnects, {unsent} lost starts");
        format!(
            "{commands} commands in sandboxes ran once with all their output, {reconnects} of them were connected to again, {unsent} never began"
        )
    }
}

async fn run_lane(api: Http, sandbox: Sandbox, first: u64, work: Work, stop: CancellationToken) -> Lane {
    let mut client = Client::new(api);
    let mut lane = Lane::default();
    for number in (first..).step_by(LANES.len()).take_while(|_| !stop.is_cancelled()) {
        if must(client.work(&sandbox, number, work.lines, work.ms)).await {
            lane.finished.push(number);
        } else {
            lane.unsent += 1;
        }
    }
    Lane { reconnects: client.reconnects, ..lane }
}

async fn must<T>(work: impl Future<Output = Result<T, Trouble>>) -> T {
    match timeout(PATIENCE, work).await.expect("a sandbox answers") {
        Ok(done) => done,
        Err(Trouble::Gone(how) | Trouble::Wrong(how)) => panic!("{how}"),
    }
}

impl Transport for Http {
    async fn send(&mut self, Request { method, path, headers, body }: &Request) -> Option<(u16, Vec<u8>)> {
        let request = self.client.request(method.parse().expect("a method"), format!("{}{path}", self.url));
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, value));
        let mut answer = request.body(body.clone()).send().await.ok()?;
        let mut body = Vec::new();
        while let Ok(Some(piece)) = answer.chunk().await {
            body.extend(piece);
        }
        Some((answer.status().as_u16(), body))
    }
}
