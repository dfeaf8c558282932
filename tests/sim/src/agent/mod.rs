//! P34: the users of sandboxes. Each does what its [plan](AgentPlan) says through a [`client`], which checks the answers.

mod client;

use std::time::Duration;

use axum::body::Body;
use http_body_util::BodyExt as _;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tower::ServiceExt as _;

use self::client::{Client, Request, Sandbox, Transport, Trouble};
use crate::fleet::Fleet;
use crate::plan::{ADMIN, Act, AgentPlan, SANDBOX_SECS};

/// How long the SDKs wait for an answer.
const PATIENCE: Duration = Duration::from_mins(1);

/// A transport that switches to another coordinator after each failure.
struct Coordinators {
    fleet: Fleet,
    nth: usize,
}

/// Plays one sandbox user. `nth` selects the coordinator that is tried first. Unless `may_lose` is set, no sandbox may
/// be lost before its timeout.
pub async fn use_sandbox(fleet: Fleet, plan: AgentPlan, nth: usize, may_lose: bool) {
    sleep(Duration::from_millis(plan.begins_ms)).await;
    let began = Instant::now();
    let mut client = Client::new(Coordinators { fleet: fleet.clone(), nth });
    let mut made = Vec::new();
    let mut result = act(&fleet, &mut client, &plan, &mut made).await;
    // Kill the sandboxes if the plan says so, or if it pauses them, because a paused sandbox never times out.
    for sandbox in made.iter().filter(|_| plan.kills || plan.pauses()) {
        result = result.and(client.kill(sandbox).await);
    }
    (0..client.reconnects).for_each(|_| fleet.world().count("command found again"));
    match result {
        Ok(()) => {}
        Err(Trouble::Gone(_)) if may_lose || began.elapsed().as_secs() >= SANDBOX_SECS => {
            fleet.world().count("sandbox lost");
        }
        Err(Trouble::Gone(how) | Trouble::Wrong(how)) => fleet.world().violated(format!("{how} (P34)")),
    }
}

async fn act(
    fleet: &Fleet,
    client: &mut Client<Coordinators>,
    plan: &AgentPlan,
    made: &mut Vec<Sandbox>,
) -> Result<(), Trouble> {
    let wanted = json!({ "timeout": SANDBOX_SECS, "allow_internet_access": false });
    let mut sandbox = client.create(wanted.clone()).await?;
    let mut finished = Vec::new();
    made.push(sandbox.clone());
    for (number, act) in (1..).zip(&plan.acts) {
        let path = |what: &str| format!("/sandboxes/{}/{what}", sandbox.id);
        match *act {
            Act::Run { lines, ms } => match client.work(&sandbox, number, lines, ms).await? {
                true => finished.push(number),
                false if fleet.is_quiet() => return Err(Trouble::Wrong(format!("command {number} did not start"))),
                false => {}
            },
            Act::Pause { memory } => {
                client.ask("POST", &path("pause"), json!({ "memory": memory })).await?;
                client.ask("POST", &path("connect"), json!({ "timeout": SANDBOX_SECS })).await?;
                fleet.world().count("sandbox resumed");
            }
            Act::Fork => {
                let forks = client.ask("POST", &path("fork"), wanted.clone()).await?;
                if forks[0]["sandbox"].is_object() {
                    sandbox = Sandbox::of(&forks[0]["sandbox"]);
                    made.push(sandbox.clone());
                    fleet.world().count("sandbox forked");
                } else if fleet.is_quiet() {
                    return Err(Trouble::Wrong(format!("a fork did not start: {forks}")));
                }
            }
        }
    }
    // A start request that the client has given up on may still arrive later, through a coordinator that was frozen.
    client.check_starts(&sandbox, &finished).await.map(drop)
}

impl Transport for Coordinators {
    async fn send(&mut self, request: &Request) -> Option<(u16, Vec<u8>)> {
        let answer = self.send_to_nth(request).await;
        let (status, text) = answer.as_ref().map_or((0, &[][..]), |(status, body)| (*status, body.as_slice()));
        let line =
            || format!("agent: {} {}: {status} {:?}", request.method, request.path, String::from_utf8_lossy(text));
        self.fleet.world().note("answer", status.into(), line);
        self.nth += usize::from(!(200..500).contains(&status));
        answer
    }
}

impl Coordinators {
    async fn send_to_nth(&self, Request { method, path, headers, body }: &Request) -> Option<(u16, Vec<u8>)> {
        let (process, router) = self.fleet.api(self.nth)?;
        let request = axum::http::Request::builder().method(*method).uri(path).header("x-api-key", ADMIN);
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, value));
        let request = request.body(Body::from(body.clone())).expect("INVARIANT: the request is valid");
        let (sent, mut received) = mpsc::unbounded_channel();
        // Serve the request in a task of the coordinator's process, which may be stopped or killed meanwhile.
        let served = process.spawn(async move {
            let Ok(answer) = router.oneshot(request).await;
            let status = answer.status().as_u16();
            let mut body = answer.into_body();
            drop(sent.send((status, Vec::new())));
            while let Some(Ok(frame)) = body.frame().await {
                drop(sent.send((status, frame.into_data().unwrap_or_default().into())));
            }
        });
        let mut answer = None;
        let all = async {
            while let Some((status, piece)) = received.recv().await {
                answer.get_or_insert((status, Vec::new())).1.extend(piece);
            }
        };
        drop(timeout(PATIENCE, all).await);
        served.abort();
        answer
    }
}
