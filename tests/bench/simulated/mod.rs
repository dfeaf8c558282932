//! Workers that only speak the protocol. They have no Engine and no disk, so a thousand fit into this process.
//!
//! * [`hosts`] has their connections to RabbitMQ, which outlive a fleet.
//! * [`worker`] is one worker's state, with its events and control messages. [`jobs`] claims its jobs, [`output`] sends
//!   what its [`step`]s print, [`heartbeat`] reports its state, and [`link`] makes its requests to the API.
//!
//! They never crash, and have no snapshots of steps, no secrets and no exclusive steps.

mod heartbeat;
mod hosts;
mod jobs;
mod link;
mod output;
mod step;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use longshore_protocol::RunId;
use longshore_protocol::process::wall_ms;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

pub(crate) use self::hosts::{Hosts, PREFIX};
pub(crate) use self::step::{LINE_BYTES, Script, line, printed_at};
use self::worker::Worker;
use crate::client;
use crate::failure::Result;
use crate::options::Side;

/// The image that every worker has.
pub(crate) const IMAGE: &str = "longshore-bench/simulated:latest";

/// The workers of one fleet. They stop when this is dropped.
pub(crate) struct Workers {
    all: Vec<Arc<Worker>>,
    shared: Arc<Shared>,
    _stops_tasks: DropGuard,
}

/// What each worker of a fleet is like.
#[derive(Clone, Copy)]
pub(crate) struct Kind {
    /// The version that the workers imitate, which is that of the coordinator.
    pub(crate) side: Side,
    pub(crate) slots: u32,
    /// How many cached snapshots each host lists. No step uses them.
    pub(crate) snapshots: usize,
}

/// What all workers of a fleet share.
struct Shared {
    kind: Kind,
    count: usize,
    /// The coordinator's URL.
    url: String,
    http: reqwest::Client,
    /// Older jobs were left in the queues by an earlier fleet.
    began_ms: u64,
    started: watch::Sender<usize>,
    settled: watch::Sender<usize>,
    abandoned: AtomicUsize,
    /// How many control messages of each type the workers have got.
    controls: Mutex<BTreeMap<&'static str, usize>>,
    runs: Mutex<BTreeSet<RunId>>,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl Workers {
    /// Starts a worker on each host.
    pub(crate) fn start(hosts: &Hosts, kind: Kind, url: String) -> Result<Self> {
        let stop = CancellationToken::new();
        let shared = Arc::new(Shared {
            kind,
            count: hosts.all.len(),
            url,
            http: client::http()?,
            began_ms: wall_ms(),
            started: watch::Sender::new(0),
            controls: Mutex::default(),
            settled: watch::Sender::new(0),
            abandoned: AtomicUsize::new(0),
            runs: Mutex::default(),
            stop: stop.clone(),
            tasks: TaskTracker::new(),
        });
        let mut all = Vec::new();
        for hosts in hosts.all.chunks(hosts::PER_CONNECTION) {
            let slot_freed = Arc::new(Notify::new());
            let new = |host: &hosts::Host| Arc::new(Worker::new(host.clone(), &shared, &slot_freed));
            let group: Arc<[Arc<Worker>]> = hosts.iter().map(new).collect();
            for worker in &*group {
                shared.spawn(Arc::clone(worker).send_events());
                shared.spawn(Arc::clone(worker).end_steps());
                shared.spawn(output::send(Arc::clone(worker)));
                shared.spawn(heartbeat::send(Arc::clone(worker)));
                shared.spawn(link::keep_open(Arc::clone(worker)));
                shared.spawn(link::renew_pass(Arc::clone(worker)));
                // These two stop by themselves, after they have acknowledged their last message.
                shared.tasks.spawn(Arc::clone(worker).obey());
                shared.tasks.spawn(jobs::claim_own(Arc::clone(worker)));
            }
            for queue in hosts::pool_queues() {
                shared.spawn(jobs::claim_of_pool(Arc::clone(&group), queue));
            }
            all.extend_from_slice(&group);
        }
        Ok(Self { all, shared, _stops_tasks: stop.drop_guard() })
    }

    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    /// Lets the steps of a [gated](Script::is_gated) script begin to print.
    pub(crate) fn open_gate(&self) {
        let now = wall_ms();
        self.all.iter().for_each(|worker| worker.open_gate(now));
    }

    /// Makes one running step pass now.
    pub(crate) fn end_one_step(&self) {
        self.all.iter().any(|worker| worker.end_one_step());
    }

    /// How many lines all steps have printed so far.
    pub(crate) fn lines_printed(&self) -> u64 {
        let now = wall_ms();
        self.all.iter().map(|worker| worker.lines_printed(now)).sum()
    }

    /// How many attempts the workers have started.
    pub(crate) fn started(&self) -> watch::Receiver<usize> {
        self.shared.started.subscribe()
    }

    /// How many control messages of the main types the workers have got since the last call.
    pub(crate) fn take_controls(&self) -> BTreeMap<&'static str, usize> {
        std::mem::take(&mut self.shared.controls.lock())
    }

    /// How many attempts the coordinator has answered with `settled`, after it had stored their results and logs.
    pub(crate) fn settled(&self) -> watch::Receiver<usize> {
        self.shared.settled.subscribe()
    }

    /// How many attempts the coordinator has taken away from their workers.
    pub(crate) fn abandoned(&self) -> usize {
        self.shared.abandoned.load(Relaxed)
    }

    /// The runs of which the workers have claimed a job since the last call.
    pub(crate) fn take_runs(&self) -> BTreeSet<RunId> {
        std::mem::take(&mut self.shared.runs.lock())
    }

    /// Sentences for a benchmark's settings.
    pub(crate) fn describe(&self) -> String {
        format!(
            "{} simulated workers of {} slots speak the protocol of the coordinator's version, and start no \
             containers. Each has its own two queues with their consumers, its own connection for sandboxes, and {} \
             snapshots. {} workers share a pair of connections to RabbitMQ and the consumers of the pool's queues, so \
             RabbitMQ has fewer connections and channels than in a real fleet, but as many queues and messages.",
            self.count(),
            self.shared.kind.slots,
            self.shared.kind.snapshots,
            hosts::PER_CONNECTION,
        )
    }

    pub(crate) async fn stop(self) {
        self.shared.stop.cancel();
        self.shared.tasks.close();
        self.shared.tasks.wait().await;
    }
}

impl Shared {
    /// Runs a task until the workers stop.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(task));
    }
}
