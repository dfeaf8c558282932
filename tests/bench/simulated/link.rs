//! A simulated worker's requests to the coordinator's API: its pass (P33), and the link for its sandboxes (P34).

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use longshore_protocol::PoolName;
use longshore_protocol::backoff::Backoff;
use longshore_protocol::link::{self, Channel, Order, PROTOCOL};
use longshore_protocol::pass::PassRequest;
use longshore_protocol::process::wall_ms;
use longshore_supervisor::calls::{self, Call, Cause, Entry, EntryKind, FileAction, Reply};
use reqwest::header::{CONNECTION, UPGRADE};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};

use super::step::Step;
use super::worker::Worker;
use crate::testbed::LEASE_SECS;

const LEASE_MS: u64 = LEASE_SECS as u64 * 1000;

/// The pauses and the timeout with which a real worker opens its link.
const PAUSE_FIRST: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
const ANSWER_MAX: Duration = Duration::from_secs(15);

/// Asks for a pass once per lease. The answer is not needed, because the coordinator has no token.
pub(super) async fn renew_pass(worker: Arc<Worker>) {
    let url = format!("{}/v1/workers/{}/pass", worker.shared.url, worker.host.id);
    let request = PassRequest { key: worker.key.clone(), pool: PoolName::default() };
    sleep(Duration::from_millis(worker.offset_ms(LEASE_MS))).await;
    loop {
        if let Ok(answer) = worker.shared.http.post(&url).json(&request).timeout(ANSWER_MAX).send().await {
            let _ = answer.bytes().await;
        }
        sleep(Duration::from_millis(LEASE_MS)).await;
    }
}

/// Opens the link when the first sandbox arrives, and again whenever it breaks.
pub(super) async fn keep_open(worker: Arc<Worker>) {
    worker.wants_link.cancelled().await;
    let url = format!("{}/v1/workers/{}/link", worker.shared.url, worker.host.id);
    let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_MAX);
    loop {
        let request = worker.shared.http.post(&url).header(CONNECTION, "upgrade").header(UPGRADE, PROTOCOL);
        if let Ok(Ok(io)) = timeout(ANSWER_MAX, async { request.send().await?.upgrade().await }).await {
            let serve = |channel| {
                let server = Arc::clone(&worker);
                // The coordinator reports a call that has failed.
                worker.shared.spawn(async move { drop(answer(&server, channel).await) });
            };
            link::accept(io, serve).await;
            backoff.reset();
        }
        backoff.wait().await;
    }
}

/// Answers one call in place of the sandbox's supervisor.
async fn answer(worker: &Worker, mut channel: Channel) -> io::Result<()> {
    let order = Order::read(&mut channel).await?;
    let mut header = [0; 5];
    channel.read_exact(&mut header).await?;
    let mut payload = vec![0; calls::header(header)?.1];
    channel.read_exact(&mut payload).await?;
    let mut frame = Vec::new();
    calls::message(&reply(worker, &order, serde_json::from_slice(&payload)?), &mut frame);
    channel.write_all(&frame).await?;
    channel.shutdown().await?;
    // Dropping the channel before the caller has read the reply could lose the reply.
    tokio::io::copy(&mut channel, &mut tokio::io::sink()).await.map(drop)
}

fn reply(worker: &Worker, order: &Order, call: Call) -> Reply {
    let mut state = worker.state.lock();
    if !state.steps.get(&order.claim).is_some_and(Step::is_running) {
        return Reply::Failed(Cause::Gone.because("the worker does not have it"));
    }
    match call {
        Call::Live { for_ms, .. } => {
            worker.change(&mut state, &order.claim, |step| step.times_out_ms = Some(wall_ms() + for_ms));
            Reply::Done
        }
        Call::Ping => Reply::Done,
        Call::File(place, FileAction::Stat) => Reply::Entry(Entry {
            path: place.path,
            kind: EntryKind::File,
            bytes: 1,
            mode: 0o755,
            owner: "root".to_owned(),
            group: "root".to_owned(),
            modified_ms: 0,
            target: None,
            attributes: BTreeMap::new(),
        }),
        _ => Reply::Failed(Cause::Invalid.because("a simulated sandbox has no processes")),
    }
}
