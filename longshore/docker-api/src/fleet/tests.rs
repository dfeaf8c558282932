//! The rules about time, on a paused clock. A stub records the requests that a coordinator would get.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{Method, StatusCode, Uri};
use axum::{Json, Router};
use longshore_client::{Client, Transport};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{AWAY_MAX, Config, Fleet, Sandbox};
use crate::error::{Error, Result};

#[derive(Default)]
struct Coordinator {
    /// The statuses of the next responses. All later requests succeed.
    refusals: VecDeque<StatusCode>,
    /// Each request's second, and its method or the last part of its path.
    requests: Vec<(u64, String)>,
    last_body: Value,
}

struct Stubbed {
    fleet: Fleet,
    coordinator: Arc<Mutex<Coordinator>>,
}

impl Stubbed {
    fn new() -> Self {
        let coordinator = Arc::new(Mutex::new(Coordinator::default()));
        let shared = Arc::clone(&coordinator);
        let began = Instant::now();
        let answer = move |method: Method, uri: Uri, body: String| {
            let mut coordinator = shared.lock();
            let what = if method == Method::DELETE { "delete" } else { uri.path().rsplit('/').next().unwrap() };
            coordinator.requests.push((began.elapsed().as_secs(), what.to_owned()));
            coordinator.last_body = serde_json::from_str(&body).unwrap_or_default();
            let status = coordinator.refusals.pop_front().unwrap_or(StatusCode::OK);
            let time = "2027-01-01T00:00:00Z";
            let body = json!({
                "sandboxID": "id", "templateID": "a", "state": "running", "startedAt": time, "endAt": time,
                "metadata": {}, "message": "refused",
            });
            std::future::ready((status, Json(body)))
        };
        let client = Client::new(Transport::in_process(Router::new().fallback(answer)));
        let network = vec!["none".to_owned()];
        let config = Config { pool: "big".parse().ok(), network, reserved_bytes: 1000, ..Config::default() };
        Self { fleet: Fleet::new(client, config), coordinator }
    }

    fn refuse(&self, statuses: &[u16]) {
        self.coordinator.lock().refusals.extend(statuses.iter().map(|it| StatusCode::from_u16(*it).unwrap()));
    }

    async fn create(&self) -> Result<Sandbox> {
        self.fleet.create("box", json!({ "image": "a" }), None).await
    }

    /// Lets the paused clock run for some seconds, and returns the requests since the last call.
    async fn requests_after(&self, seconds: u64) -> String {
        sleep(Duration::from_secs(seconds)).await;
        let requests = std::mem::take(&mut self.coordinator.lock().requests);
        requests.iter().map(|(second, what)| format!("{what}@{second}")).collect::<Vec<_>>().join(" ")
    }
}

#[tokio::test(start_paused = true)]
async fn a_container_without_a_memory_limit_reserves_memory_and_grows() {
    let stubbed = Stubbed::new();
    let service = json!({ "image": "a", "user": "$USER" });
    let _sandbox = stubbed.fleet.create("box", service, Some("files".to_owned())).await.unwrap();
    let wanted = stubbed.coordinator.lock().last_body.clone();
    let main = json!({ "image": "a", "user": "$$USER", "entrypoint": [] });
    let extras =
        json!({ "memory_bytes": 1000, "grows": true, "pool": "big", "project": "files", "services": { "main": main } });
    let expected = json!({
        "templateID": "a", "timeout": 600, "pausedRetentionSeconds": 86_400, "metadata": { "docker.name": "box" },
        "network": { "denyOut": ["0.0.0.0/0"] }, "longshore": extras,
    });
    assert_eq!(wanted, expected);

    let _limited = stubbed.fleet.create("box", json!({ "image": "a", "mem_limit": 5 }), None).await.unwrap();
    let main = json!({ "image": "a", "mem_limit": 5, "entrypoint": [] });
    assert_eq!(
        stubbed.coordinator.lock().last_body["longshore"],
        json!({ "pool": "big", "services": { "main": main } })
    );
}

#[tokio::test(start_paused = true)]
async fn a_container_waits_for_room_and_for_the_coordinator() {
    let stubbed = Stubbed::new();
    stubbed.refuse(&[429, 429, 503]);
    let _sandbox = stubbed.create().await.unwrap();
    assert_eq!(stubbed.requests_after(0).await, "sandboxes@0 sandboxes@2 sandboxes@4 sandboxes@4");
}

#[tokio::test(start_paused = true)]
async fn a_request_gives_up_when_the_coordinator_stays_away() {
    let stubbed = Stubbed::new();
    stubbed.refuse(&[503; 2000]);
    let began = Instant::now();
    assert!(matches!(stubbed.create().await, Err(Error::Interrupted(_))));
    assert_eq!(began.elapsed(), AWAY_MAX);
}

#[tokio::test(start_paused = true)]
async fn only_a_refusal_of_the_request_is_blamed_on_the_client() {
    let stubbed = Stubbed::new();
    for (status, expected) in [
        (404, r#"Refused(404, "No such image: a (refused)")"#),
        (400, r#"Refused(400, "refused")"#),
        (403, r#"Refused(403, "refused")"#),
        (409, r#"Fleet("refused")"#),
        (500, r#"Fleet("refused")"#),
    ] {
        stubbed.refuse(&[status]);
        assert_eq!(format!("{:?}", stubbed.create().await.err().unwrap()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sandbox_in_use_is_renewed_every_minute_and_an_idle_one_is_paused_once() {
    let stubbed = Stubbed::new();
    let sandbox = stubbed.create().await.unwrap();
    let awake = sandbox.wake().await.unwrap();
    assert_eq!(stubbed.requests_after(121).await, "sandboxes@0 connect@60 connect@120");
    drop(awake);
    assert_eq!(stubbed.requests_after(100).await, "pause@130");

    drop(sandbox.wake().await.unwrap());
    drop(sandbox.wake().await.unwrap());
    assert_eq!(stubbed.requests_after(100).await, "connect@221 pause@225");
}

#[tokio::test(start_paused = true)]
async fn a_pause_is_tried_again_only_after_a_transient_error() {
    let stubbed = Stubbed::new();
    let _sandbox = stubbed.create().await.unwrap();
    stubbed.refuse(&[503, 409]);
    assert_eq!(stubbed.requests_after(100).await, "sandboxes@0 pause@10 pause@15");
}

#[tokio::test(start_paused = true)]
async fn a_sandbox_is_removed_when_asked_when_dropped_and_when_the_fleet_is_closed() {
    let stubbed = Stubbed::new();
    let removed = stubbed.create().await.unwrap();
    removed.remove().await;
    assert_eq!(stubbed.coordinator.lock().requests.len(), 2);
    drop(stubbed.create().await.unwrap());
    assert_eq!(stubbed.requests_after(1).await, "sandboxes@0 delete@0 sandboxes@0 delete@0");

    let _kept = stubbed.create().await.unwrap();
    stubbed.fleet.close().await;
    assert_eq!(stubbed.requests_after(1).await, "sandboxes@1 delete@1");
}
