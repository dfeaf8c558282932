//! The core's decision logic. It turns each input, such as a worker's event, into journal entries to save and messages
//! to publish.
//!
//! [`Core::apply`] hands each input to one file: `events` and `heartbeats` handle workers' messages, `cancel` and
//! `deadlines` end steps, and `retry` reopens a run for the user. They append entries. `derived` updates timers and
//! queues after each entry, and `next` looks at every step that changed, until nothing is left to decide. `holds` then
//! updates the `backlog`, an index of what waits.
//!
//! `evaluate` looks at the results that a ready step uses, `approval` lets it wait for a person, `secrets` says which
//! worker may read which secrets (P29). `split` checks that the parts of a step have listed the same tests.
//!
//! `fill_queues` chooses which step is dispatched next, `placement` where a step can run, `room` where it fits, and
//! `dispatch` writes the job. `settle` retries, settles and skips. `rebuild` restores lost files (P20), `logs` closes
//! logs (P14), `exclusive` starts exclusive steps (P18).
//!
//! `spread` and `transfers` move snapshots to other hosts (P23), `cleanup` removes them (P27). `images`, `cache` and
//! `follow` find the steps that need not run (P24 to P26). `rows` opens and closes the rows of a data set (P32), and
//! `row_restarts` runs a row again if its files are lost. `row_retries` keeps a row's answer when the user retries it,
//! and `stored_pins` gives rows that name the same image the same content. `sources` decides whether a snapshot made
//! from different source files is a cache hit (P36). `pull_policy` says which copy of an image a run accepts, and
//! `rate_limits` waits for a registry that answers 429. `locality` sends sandboxes and rows to the hosts that have
//! their images, which `inventory` learns from heartbeats. `sample` limits how many hosts a placement compares.
//! `datasets` pins the versions of shared data sets, and finds the hosts that have them (P39).

mod approval;
mod backlog;
mod cache;
mod cancel;
mod cleanup;
mod control;
mod datasets;
mod deadlines;
mod derived;
mod dispatch;
mod evaluate;
mod events;
mod exclusive;
mod fill_queues;
mod follow;
mod heartbeats;
mod holds;
mod images;
mod inventory;
mod locality;
mod logs;
mod next;
mod placement;
mod pull_policy;
mod rate_limits;
mod ready_step;
mod rebuild;
mod retry;
mod room;
mod row_restarts;
mod row_retries;
mod rows;
mod sample;
mod sandboxes;
mod scarce_images;
mod secrets;
mod settle;
mod sources;
mod split;
mod spread;
mod stored_pins;
mod transfers;

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::control::Control;
use longshore_protocol::event::AttemptId;
use longshore_protocol::{Epoch, ExecutionId, Incarnation, PoolName, RunId, WorkerId};

use self::backlog::Backlog;
pub(crate) use self::backlog::Bucket;
pub(super) use self::dispatch::spec_of;
pub(crate) use self::fill_queues::group_member;
pub(crate) use self::holds::Hold;
use self::images::Resolving;
use self::rate_limits::RateLimit;
pub use self::retry::NotRetried;
pub use self::secrets::WorkerAccess;
use super::config::CoreConfig;
use super::fleet::Fleet;
use super::journal::{
    CacheChange, CacheKey, Comparison, Effect, Entry, ImageName, Input, JobQueue, Millis, PinChange, RowsWanted,
    SecretsWanted,
};
use super::schedule::{Demands, EqualSteps, FairShare, Groups, Lane, Loads, Ready, Reservations, RunGroups, Slots};
use super::state::{AttemptKey, Graph, Illegal, JournalState, Ownership};

/// The coordinator's decision logic. Holds the state built from the journal, and the scheduling data derived from that
/// state and from heartbeats.
#[derive(Debug, Default)]
pub struct Core {
    pub(super) config: CoreConfig,
    epoch: Epoch,
    pub(super) state: JournalState,
    pub(super) fleet: Fleet,
    /// The steps that have changed and need a new decision. INVARIANT: empty once an input has been fully handled.
    changed: BTreeSet<(RunId, usize)>,
    /// Steps to look at again at a given moment.
    timers: BTreeSet<(Millis, RunId, usize)>,
    /// Steps that are waiting for a suitable worker to join. No live worker can reach or rebuild their parent's files,
    /// resolve their image or offer their data sets, or all workers of their pool are too old (P28).
    pub(super) stranded: BTreeSet<(RunId, usize)>,
    /// When each run exceeds its timeout.
    deadlines: BTreeSet<(Millis, RunId)>,
    shares: FairShare,
    pub(super) ready: Ready,
    /// What waits and why, for the queue view and the gauges.
    pub(super) backlog: Backlog,
    pub(super) groups: Groups,
    run_groups: RunGroups,
    pub(super) slots: Slots,
    /// The workers whose attempts or jobs have changed since their slots were counted. INVARIANT: empty whenever the
    /// core decides. A replay decides nothing, so it counts each worker's slots once, and not for each entry.
    outdated_slots: BTreeSet<WorkerId>,
    loads: Loads,
    pub(super) reservations: Reservations,
    pub(super) demands: Demands,
    equal: EqualSteps,
    /// The progress of comparing source files, for each waiting step whose cached result was made from different
    /// sources (P36).
    sources_checks: BTreeMap<(RunId, usize), sources::SourcesCheck>,
    /// The steps that wait, or have waited, for an equal step with different sources (P36).
    deferrals: BTreeMap<(RunId, usize), sources::Deferral>,
    /// The steps that wait for a host because it has their image, each with the tick at which the wait began.
    beside_images: BTreeMap<(RunId, usize), u64>,
    /// The steps that have given up that wait at the last tick.
    taking_any_host: BTreeSet<(RunId, usize)>,
    resolving: BTreeMap<(RunId, ImageName), Resolving>,
    /// The steps that wait until the stored pin of an image name has been read.
    pin_lookups: BTreeMap<(RunId, ImageName), BTreeSet<usize>>,
    /// The image names that a run could not resolve, and will resolve again before the next attempt. The value is a
    /// worker that has since reported having the image, if any. This map is lost when the leader changes. That is safe:
    /// the next attempt fails on the unresolved image (P24), which adds the name again.
    to_resolve_again: BTreeMap<(RunId, ImageName), Option<WorkerId>>,
    /// The open runs that have pinned a shared data set or are about to, each with its unanswered questions (P39).
    dataset_users: BTreeMap<RunId, datasets::Questions>,
    /// The registries that refuse pulls with status 429, by host.
    rate_limits: BTreeMap<String, RateLimit>,
    /// For each pool, the host-specific waiting lines that are leaving a slot free, because a step in the pool-wide
    /// line comes first in the fair order.
    yielding: BTreeMap<PoolName, BTreeSet<Lane>>,
    /// The steps that wait for the answer to a [`RowsWanted`].
    reading_rows: BTreeSet<(RunId, ExecutionId)>,
    /// For each unfinished run, when an attempt of one of its data set rows last ended on a worker. After a change of
    /// leader, this starts at the time of that change.
    row_ended_at: BTreeMap<RunId, Millis>,
}

/// Everything that the core decided in response to one input, such as journal entries to save and messages to publish.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Decision {
    /// The journal entries to save, in this order. The core's state includes them already.
    pub entries: Vec<Entry>,
    /// The messages to publish once the entries are saved.
    pub effects: Vec<Effect>,
    /// The secrets to encrypt and publish with the effects (P29).
    pub secrets: Vec<SecretsWanted>,
    /// The rows to read once the entries are saved (P32).
    pub rows_wanted: Vec<RowsWanted>,
    /// Requests to compare sources. Each must be answered with [`Input::Compared`].
    pub comparisons: Vec<Comparison>,
    /// Changes of cache records, to be saved with the entries (P25).
    pub cache: Vec<(CacheKey, CacheChange)>,
    /// Changes of stored image pins, to be saved with the entries (P24).
    pub image_pins: Vec<((RunId, ImageName), PinChange)>,
    /// Runs whose [`RunSummary`](super::view::RunSummary) changed.
    pub runs: BTreeSet<RunId>,
    /// Steps, by index, whose [`StepView`](super::view::StepView) or [`RowView`](super::view::RowView) changed.
    pub touched: BTreeSet<(RunId, usize)>,
    /// Stale messages, or parts of messages, that were dropped (P12).
    pub fenced: Vec<Fenced>,
    /// The number of duplicate events, which had already been processed (P9).
    pub repeats: u32,
}

/// A stale message that was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Fenced {
    /// A worker accepted an attempt that belongs to another worker or has already ended (P5).
    Accepted,
    /// The start of an attempt that the sender does not own.
    Started,
    /// The result of an attempt that the sender does not own (P11).
    Finished,
    /// A worker listed an attempt that it does not own, in a heartbeat, a `hello` or a response to `sync`.
    Record,
    /// A message from a worker process other than the worker's latest one (P10).
    Incarnation,
}

impl Fenced {
    /// The label of the metric.
    pub fn word(self) -> &'static str {
        self.into()
    }
}

/// What to do with output that arrived (P12).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutputCheck {
    /// The owner sent the output, and the log is open: store it.
    Current,
    /// The output arrived before the worker's `accepted` event, so the attempt has no owner yet. The output is dropped,
    /// and requested again later.
    Early,
    /// Another worker owns the attempt, or the log is closed: drop it.
    Stale,
}

/// The worker that sent a message.
#[derive(Clone, Copy)]
struct Sender<'a> {
    worker: &'a WorkerId,
    incarnation: Incarnation,
    /// The event's number; 0 for a heartbeat.
    number: u64,
}

/// Whether a message comes from the worker's current process, a newer one, an older one, or a copy (P10).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    Current,
    /// The worker has restarted, or is unknown.
    New,
    /// The message is from before the worker's last restart.
    Old,
    /// The same start number with a different nonce: the state directory was copied.
    Copied,
}

impl Core {
    /// A core with an empty journal.
    pub fn new(config: CoreConfig) -> Self {
        Self { config, ..Self::default() }
    }

    /// Replays one entry of the journal, written at `at`. This produces no effects, because they are already in the
    /// outbox (P3).
    ///
    /// # Errors
    /// The entry cannot follow those before it. The state is unchanged.
    pub fn replay(&mut self, entry: &Entry, at: Millis) -> Result<(), Illegal> {
        self.state.apply(entry, at)?;
        self.update_derived(entry, at);
        self.changed.clear(); // the journal holds what was decided then
        Ok(())
    }

    /// Handles one input and returns the resulting decision. The core's state already reflects the decision, so the
    /// caller must either save its journal entries or stop. Effects must be published only after the entries are saved.
    pub fn apply(&mut self, input: &Input, now: Millis) -> Decision {
        let mut out = Decision::default();
        self.update_outdated_slots();
        // Handle a clock jump before any timer sees the new time.
        if let Input::ClockJumped { by_ms } = input {
            self.on_clock_jump(*by_ms, now, &mut out);
        }
        self.wake(now, &mut out);
        match input {
            Input::Lead { epoch } => self.lead(*epoch, now),
            Input::Submit { run, tenant, pipeline } => {
                // Ignore a run that is already known, because a client can submit it twice. Invalid pipelines were
                // refused earlier.
                if !self.state.runs.contains_key(run) && Graph::of(pipeline).is_ok() {
                    let mut pipeline = pipeline.clone();
                    pipeline.mark_exported_sources();
                    self.append(Entry::Submitted { run: *run, tenant: tenant.clone(), pipeline }, now, &mut out);
                    self.cancel_older_runs(*run, now, &mut out);
                    self.settle_run(*run, now, &mut out);
                }
            }
            Input::Cancel { run, by } => self.cancel(*run, by, now, &mut out),
            Input::CancelSteps { run, steps } => self.cancel_steps(*run, steps, now, &mut out),
            Input::Approve { run, steps, by } => self.approve(*run, steps, by, now, &mut out),
            Input::Retry { run, only, named } => self.retry(*run, only, named, now, &mut out),
            Input::Event(message) => self.on_event(message, now, &mut out),
            Input::Heartbeat(heartbeat) => self.on_heartbeat(heartbeat, now, &mut out),
            Input::Tick { epoch } => self.on_tick(*epoch, now, &mut out),
            Input::QueueLength { queue, messages } => {
                if queue.is_of_pool() {
                    self.fleet.queues.length_reported(queue, *messages, self.fleet.tick);
                }
            }
            Input::Unpublished { workers } => self.fleet.queues.unpublished.clone_from(workers),
            Input::Unroutable { claim } => {
                if let Some(key) = self.state.key(claim) {
                    self.job_gone(key, "no such queue at the broker", now, &mut out);
                }
            }
            Input::Stored { claim, offsets } => self.on_stored(claim, *offsets, now, &mut out),
            Input::Gap { claim, stored } => self.on_gap(claim, *stored, now, &mut out),
            Input::Compared { comparison, obstacle } => self.on_compared(comparison, obstacle.as_ref()),
            Input::LookedUp { key, record } => self.on_looked_up(key, record.as_deref(), now, &mut out),
            Input::PinLookedUp { key, pin } => self.on_pin_looked_up(key, pin.as_ref(), now, &mut out),
            Input::LogCopied { claim, stored, whole } => self.on_log_copied(claim, *stored, *whole, now, &mut out),
            Input::Rows { by, answer } => self.on_rows(*by, answer, now, &mut out),
            Input::RemoveSnapshots { snapshots } => self.remove_snapshots(snapshots, &mut out),
            Input::Drain { worker, draining } => self.tell(worker, Control::Drain { draining: *draining }, &mut out),
            Input::Debug { worker, session } => self.tell(worker, Control::Debug { session: *session }, &mut out),
            Input::ClockJumped { .. } | Input::WakeUp => {}
        }
        self.decide_rest(now, &mut out);
        out
    }

    /// Adds a journal entry to the decision, applies it to the state, and updates the derived data.
    fn append(&mut self, entry: Entry, now: Millis, out: &mut Decision) {
        if let Err(illegal) = self.try_append(entry, now, out) {
            panic!("the core decided what its own rules reject: {illegal}");
        }
    }

    /// Like [`append`](Self::append), for an entry that is built from stored data. A rejected entry changes nothing.
    fn try_append(&mut self, entry: Entry, now: Millis, out: &mut Decision) -> Result<(), Illegal> {
        self.state.apply(&entry, now)?;
        let shown = self.update_derived(&entry, now);
        self.update_outdated_slots();
        shown.note(out);
        out.entries.push(entry);
        Ok(())
    }

    /// Looks at the steps whose backoff or deadline is over.
    fn wake(&mut self, now: Millis, out: &mut Decision) {
        while let Some(&(at, run, step)) = self.timers.first()
            && at <= now
        {
            self.timers.pop_first();
            if self.state.runs.contains_key(&run) {
                self.changed.insert((run, step));
            }
        }
        self.cancel_late_runs(now, out);
    }

    /// P8: a new leader grants every worker a full lease, and looks at every unsettled step once.
    fn lead(&mut self, epoch: Epoch, now: Millis) {
        self.epoch = epoch;
        self.await_lists();
        self.fleet.live_workers = self.fleet.awaited_lists.len();
        for worker in self.state.workers.keys() {
            self.fleet.heard_now(worker);
        }
        for (id, run) in &self.state.runs {
            self.changed.extend(run.unsettled().map(|step| (*id, step)));
            self.row_ended_at.extend((run.rows.open() > 0).then_some((*id, now)));
        }
    }

    /// Answers the sender of a message.
    fn reply(to: Sender, control: Control, out: &mut Decision) {
        out.effects.push(Effect::Tell { worker: to.worker.clone(), incarnation: to.incarnation, control });
    }

    /// Sends a command to a worker's current process (its incarnation).
    fn tell(&self, worker: &WorkerId, control: Control, out: &mut Decision) {
        if let Some(known) = self.state.workers.get(worker) {
            let incarnation = known.incarnation;
            out.effects.push(Effect::Tell { worker: worker.clone(), incarnation, control });
        }
    }

    /// P10: whether this incarnation is the worker's current one.
    fn start_of(&self, worker: &WorkerId, incarnation: Incarnation) -> Start {
        let Some(known) = self.state.workers.get(worker) else { return Start::New };
        match incarnation.start.cmp(&known.incarnation.start) {
            std::cmp::Ordering::Greater => Start::New,
            std::cmp::Ordering::Less => Start::Old,
            std::cmp::Ordering::Equal if incarnation == known.incarnation => Start::Current,
            std::cmp::Ordering::Equal => Start::Copied,
        }
    }

    /// P12: what to do with a worker's output. Call this in the order of arrival, before the output is stored.
    pub fn check_output(&self, worker: &WorkerId, incarnation: Incarnation, claim: &AttemptId) -> OutputCheck {
        match self.start_of(worker, incarnation) {
            Start::Current => {}
            Start::New => return OutputCheck::Early,
            Start::Old | Start::Copied => return OutputCheck::Stale,
        }
        match self.state.ownership(worker, claim) {
            Ownership::Unowned(_) => OutputCheck::Early,
            Ownership::Owner(_) => OutputCheck::Current,
            Ownership::Finished(key) if self.state.attempt(key).log.is_none() => OutputCheck::Current,
            Ownership::Finished(_) | Ownership::Stale | Ownership::Unknown => OutputCheck::Stale,
        }
    }

    /// The time at which the caller must send [`Input::WakeUp`], unless another input arrives first.
    pub fn next_wakeup(&self) -> Option<Millis> {
        let timer = self.timers.first().map(|(at, ..)| *at);
        timer.into_iter().chain(self.deadlines.first().map(|(at, _)| *at)).min()
    }

    /// The state that results from the journal's entries. Tests check that a replay produces the same state.
    pub fn state(&self) -> &JournalState {
        &self.state
    }

    /// P6: the pool queues with unclaimed jobs. The driver asks the broker for their lengths every few ticks and
    /// answers with [`Input::QueueLength`].
    pub fn queues_to_watch(&self) -> Vec<JobQueue> {
        self.fleet.queues.pools()
    }

    /// The attempts whose logs are unfinished. Before any other input, a new leader must report how much of each log is
    /// stored, with [`Input::Stored`].
    pub fn open_logs(&self) -> Vec<AttemptId> {
        let workers = self.state.workers.values();
        let keys = workers.flat_map(|worker| worker.owned.keys().chain(worker.spooled.keys()));
        keys.map(|key: &AttemptKey| self.state.attempt_id(*key)).collect()
    }

    /// Whether a run is settled and its logs are closed: it changes only if the user retries it.
    pub fn is_done(&self, run: RunId) -> bool {
        self.state.runs.get(&run).is_some_and(super::state::Run::is_done)
    }

    /// Removes a run that [is done](Self::is_done) from memory. The caller must then answer queries about the run from
    /// the database. It must also check the database for duplicate submissions, which the core can no longer detect.
    pub fn forget(&mut self, run: RunId) {
        if self.is_done(run) {
            self.state.runs.remove(&run);
        }
    }
}
