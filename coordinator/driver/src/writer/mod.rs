//! The one writer: passes each input of a batch to the core and saves what follows in one transaction (P3).
//!
//! * [`commands`], [`submit`], [`messages`], [`output`] and [`reports`] turn inputs into inputs of the core;
//! * [`cache`] answers what the core wants to know of cache records, and [`image_pins`] of image pins;
//! * [`workers`] loads the lost workers that the core has forgotten;
//! * [`secrets`] sends what the core grants, and [`gathering`] which logs somebody follows;
//! * [`changes`] collects what the core decides: journal entries, changed views, messages to publish;
//! * [`rows`] adds the results of rows, [`webhooks`] the deliveries for what was settled;
//! * [`save`] writes them in one transaction, then publishes, replies and acks.

mod branch_turns;
mod cache;
mod changes;
mod commands;
mod documents;
mod gathering;
mod gauges;
mod image_pins;
mod messages;
mod output;
mod reports;
mod rows;
mod save;
mod secrets;
mod statuses;
mod submit;
mod webhooks;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use longshore_core::journal::{Effect, Entry, Input, Millis};
use longshore_core::{Core, Decision};
use longshore_protocol::control::ControlMessage;
use longshore_protocol::event::AttemptId;
use longshore_protocol::{Epoch, ExecutionId, wire};
use longshore_storage::logs::open_logs::OpenLogs;
use longshore_storage::logs::seal::Sealed;
use longshore_storage::store::StoreError;
use longshore_storage::store::batch::{NewLog, OutboxAbout, OutboxRow};
use longshore_storage::store::recover::{Counters, JournalRow};
use tokio::time::Instant;

use self::changes::Changes;
use self::gathering::Gatherer;
use crate::Shared;
use crate::comparisons::Comparisons;
use crate::deliveries::NextOutput;
use crate::inputs::Arrival;
use crate::job_queues::broker_queue;
use crate::lease_clock::ReturnedTicks;
use crate::log_copies::LogCopies;
use crate::metrics::writer_busy;
use crate::open_rows::OpenRows;
use crate::open_steps::OpenSteps;
use crate::pool_gauges::PoolGauges;
use crate::recover::{Outbox, Recovered};
use crate::row_reader::RowReader;
use crate::tasks::TaskHandles;
use crate::usage::TenantUsage;
use crate::wall_clock::WallClock;

/// The only writer of the store during one term of leadership. After an error, its state in memory can be ahead of the
/// store, so the term must end.
pub(crate) struct Writer {
    shared: Shared,
    epoch: Epoch,
    core: Core,
    logs: OpenLogs,
    copies: LogCopies,
    counters: Counters,
    tasks: TaskHandles,
    outbox: Outbox,
    /// The messages that the broker has confirmed. The next transaction deletes them from the outbox, because a
    /// separate transaction would delay the replies to workers. After a crash they are published again, which is
    /// harmless (P3).
    confirmed: Vec<i64>,
    /// The results of the tasks that have sealed logs. They too wait for the next transaction.
    sealed: Vec<Vec<Sealed>>,
    /// The open logs whose workers gather output.
    gatherers: BTreeMap<AttemptId, Gatherer>,
    /// Attempts whose output came before the worker's `accepted` event. The writer asks for that output again as soon
    /// as it learns which worker has accepted the attempt.
    early: BTreeSet<AttemptId>,
    ticks: ReturnedTicks,
    open_steps: OpenSteps,
    rows: OpenRows,
    row_reader: RowReader,
    comparisons: Comparisons,
    /// The last log line of each step of an open data row.
    last_lines: BTreeMap<ExecutionId, Option<String>>,
    pool_gauges: PoolGauges,
    usage: TenantUsage,
    last_save: Instant,
    /// How long the current batch has waited for the store.
    store_time: Duration,
    clock: WallClock,
    /// The time of the current batch.
    now: Millis,
}

impl Writer {
    pub(crate) fn new(shared: Shared, epoch: Epoch, recovered: Recovered, tasks: TaskHandles) -> Self {
        let Recovered { core, newest, counters, outbox, logs, open_steps, rows, usage, webhooks } = recovered;
        tasks.webhooks.send_replace(webhooks);
        Self {
            shared,
            epoch,
            core,
            logs,
            counters,
            tasks,
            outbox,
            confirmed: Vec::new(),
            sealed: Vec::new(),
            gatherers: BTreeMap::new(),
            copies: LogCopies::new(),
            early: BTreeSet::new(),
            ticks: ReturnedTicks::new(),
            open_steps,
            rows,
            row_reader: RowReader::default(),
            comparisons: Comparisons::new(),
            last_lines: BTreeMap::new(),
            pool_gauges: PoolGauges::default(),
            usage,
            last_save: Instant::now(),
            store_time: Duration::ZERO,
            clock: WallClock::after(newest),
            now: newest,
        }
    }

    /// Saves the new leader's first transaction. It confirms how much output of each open log is stored, and then tells
    /// the core that this coordinator is the leader (P8).
    pub(crate) async fn begin(&mut self) -> Result<(), StoreError> {
        let mut changes = Changes::default();
        self.read_clock(&mut changes);
        for claim in self.core.open_logs() {
            if let Some(offsets) = self.logs.stored(&claim) {
                self.apply(&Input::Stored { claim, offsets }, &mut changes);
            }
        }
        for (follower, log) in self.core.logs_to_copy() {
            self.copies.add(follower, log, &self.tasks);
        }
        self.apply(&Input::Lead { epoch: self.epoch }, &mut changes);
        self.serve_lookups(&mut changes).await?;
        changes.workers_changed = true;
        self.save(changes, 1).await
    }

    /// Processes a batch of inputs and saves the resulting changes. On an error, none of the changes were saved.
    pub(crate) async fn process(&mut self, batch: Vec<Arrival>) -> Result<NextOutput, StoreError> {
        let inputs = batch.len();
        let mut changes = Changes::default();
        self.read_clock(&mut changes);
        let mut renew = false;
        let began = Instant::now();
        changes.known = self.look_up_submitted(&batch).await?;
        self.store_time = began.elapsed();
        for arrival in batch {
            match arrival {
                Arrival::Request(command) => self.command(command, &mut changes).await?,
                Arrival::TaskResult(report) => self.report(report, &mut changes),
                Arrival::Delivery(source, delivery) => self.delivery(source, delivery, &mut changes),
                Arrival::Timer => self.apply(&Input::WakeUp, &mut changes),
                // Update the gauges at each renewal too. No ticks arrive while the broker is unreachable, but the
                // gauges must still show the waiting steps.
                Arrival::Renew => (renew, changes.workers_changed) = (true, true),
            }
        }
        let decided = Instant::now();
        self.recall_workers(&mut changes).await?;
        self.serve_lookups(&mut changes).await?;
        self.send_secrets(&mut changes).await?;
        self.store_time += decided.elapsed();
        self.logs.write(&mut self.counters.change, &mut changes.batch);
        let is_gathered = changes.has_gathered_output && !changes.has_urgent_output;
        let holds_up_sealing = !self.sealed.is_empty() && self.logs.sealer.has_due();
        if changes.is_empty() && !renew && !holds_up_sealing {
            // Skip the transaction, because there is nothing to save. The batch had, for example, only an unchanged
            // heartbeat, a repeated event or a publisher confirm.
            self.after_save(changes).await;
        } else {
            self.save(changes, inputs).await?;
        }
        writer_busy(began.elapsed().saturating_sub(self.store_time), self.store_time);
        Ok(if is_gathered { NextOutput::CanWait } else { NextOutput::AtOnce })
    }

    /// Answers what the core wants to know from the store, and adds what it wants to store to the batch.
    async fn serve_lookups(&mut self, changes: &mut Changes) -> Result<(), StoreError> {
        self.look_up_pins(changes).await?;
        self.serve_cache(changes).await?;
        self.change_pins(changes).await
    }

    /// Sets the time of a batch. The core is told about a clock jump first, because otherwise its timeouts would count
    /// the skipped time.
    fn read_clock(&mut self, changes: &mut Changes) {
        self.now = self.clock.now();
        if let Some(by_ms) = self.clock.take_jump() {
            tracing::warn!(by_ms, "the host's clock has jumped, which timeouts do not count");
            self.apply(&Input::ClockJumped { by_ms }, changes);
        }
    }

    /// Called when this coordinator stops leading. Deletes the outbox messages that the broker has confirmed, so that
    /// the next leader does not publish them again, and saves the chunks that are ready.
    pub(crate) async fn end(&mut self) -> Result<(), StoreError> {
        if self.confirmed.is_empty() && self.sealed.is_empty() {
            Ok(())
        } else {
            self.save(Changes::default(), 0).await
        }
    }

    /// How long until the core wants to be woken.
    pub(crate) fn time_to_wakeup(&mut self) -> Option<Duration> {
        if self.core.cache_lookups().next().is_some() || self.core.pin_lookups().next().is_some() {
            return Some(Duration::ZERO);
        }
        let at = self.core.next_wakeup()?;
        let now = self.clock.now();
        // The core's timers are out of date until it has been told about a jump.
        Some(Duration::from_millis(if self.clock.has_jumped() { 0 } else { at.saturating_sub(now) }))
    }

    /// When the last transaction was saved.
    pub(crate) fn last_save(&self) -> Instant {
        self.last_save
    }

    /// Passes an input to the core and collects what it decides.
    fn apply(&mut self, input: &Input, changes: &mut Changes) {
        let Decision {
            entries,
            effects,
            secrets,
            rows_wanted,
            comparisons,
            cache,
            image_pins,
            runs,
            touched,
            fenced,
            repeats,
        } = self.core.apply(input, self.now);
        for kind in fenced {
            count_fenced(kind.word());
        }
        if repeats > 0 {
            metrics::counter!("longshore_event_repeats_total").increment(u64::from(repeats));
        }
        for effect in effects {
            self.queue_message(effect, changes);
        }
        let mut claimed = Vec::new();
        for entry in entries {
            claimed.extend(self.append(entry, changes));
        }
        for comparison in comparisons {
            self.comparisons.start(comparison, self.shared.blobs.clone(), &self.tasks);
        }
        changes.cache.extend(cache);
        changes.image_pins.extend(image_pins);
        changes.secrets.extend(secrets);
        changes.rows_wanted.extend(rows_wanted);
        changes.runs.extend(runs);
        changes.steps.extend(touched);
        // P12: some output arrived before the coordinator knew which worker had claimed the attempt. Now that the
        // worker is known, ask it to send that output again.
        for claim in claimed {
            if let Some(stored) = self.logs.stored(&claim) {
                self.apply(&Input::Gap { claim, stored }, changes);
            }
        }
    }

    /// Appends an entry to the journal. If the entry says that a worker has claimed an attempt, and output for that
    /// attempt has already arrived too early, returns the attempt.
    fn append(&mut self, entry: Entry, changes: &mut Changes) -> Option<AttemptId> {
        self.note_row(self.counters.seq + 1, &entry, changes);
        let mut claimed = None;
        match &entry {
            Entry::LogClosed { run, execution, attempt, gap } => {
                let claim = AttemptId { run: *run, execution: *execution, attempt: *attempt };
                self.logs.close(&claim, *gap, &mut self.counters.change, &mut changes.batch);
                self.shared.feed.hide(&claim);
                self.copies.close(&claim);
                self.gatherers.remove(&claim);
            }
            Entry::Followed { run, execution, attempt, log, .. } => {
                let claim = AttemptId { run: *run, execution: *execution, attempt: *attempt };
                self.begin_log(&claim, changes);
                self.copies.add(claim, log.clone(), &self.tasks);
            }
            Entry::Accepted { run, execution, attempt, .. } => {
                claimed = self.early.take(&AttemptId { run: *run, execution: *execution, attempt: *attempt });
            }
            Entry::Joined { worker, .. }
            | Entry::WorkerReturned { worker }
            | Entry::WorkerLeft { worker }
            | Entry::LeaseEnded { worker, .. } => {
                changes.workers.insert(worker.clone());
            }
            Entry::Submitted { .. }
            | Entry::CancelAsked { .. }
            | Entry::StepCancelAsked { .. }
            | Entry::ApprovalAsked { .. }
            | Entry::Approved { .. }
            | Entry::RetryAsked { .. }
            | Entry::EventsProcessed { .. }
            | Entry::Evaluated { .. }
            | Entry::Dispatched { .. }
            | Entry::Started { .. }
            | Entry::Ended { .. }
            | Entry::Retried { .. }
            | Entry::Settled { .. }
            | Entry::RunSettled { .. }
            | Entry::SnapshotDropped { .. }
            | Entry::Released { .. }
            | Entry::FilesLost { .. }
            | Entry::Transferred { .. }
            | Entry::ImageResolved { .. }
            | Entry::DatasetPinned { .. }
            | Entry::ClockJumped { .. }
            | Entry::Reused { .. }
            | Entry::Detached { .. }
            | Entry::RowsPrepared { .. }
            | Entry::RowOpened { .. }
            | Entry::RowClosed { .. }
            | Entry::RowsReopened { .. }
            | Entry::RebuildStarted { .. } => {}
        }
        self.usage.note(&entry);
        self.counters.seq += 1;
        changes.batch.entries.push(JournalRow { seq: self.counters.seq, at_ms: self.now, entry });
        claimed
    }

    fn begin_log(&mut self, claim: &AttemptId, changes: &mut Changes) {
        self.logs.begin(claim);
        // P20: ask the core for the log's name. When a step runs again to rebuild its snapshot, the log gets a separate
        // name, although the command still sees the step's name.
        let step = self.core.log_name(claim).expect("the core has just begun this attempt");
        changes.batch.logs.push(NewLog { claim: claim.clone(), step });
    }

    /// Puts an effect's message into the outbox.
    fn queue_message(&mut self, effect: Effect, changes: &mut Changes) {
        let (about, to, body) = match effect {
            Effect::Dispatch { queue, job } => {
                let claim = AttemptId { run: job.run, execution: job.execution, attempt: job.attempt };
                self.begin_log(&claim, changes);
                let to = broker_queue(&self.shared.topology, &queue).address();
                self.outbox.jobs.dispatched(queue.clone());
                (OutboxAbout::Job { queue, claim }, to, wire::encode(&*job))
            }
            Effect::Tell { worker, incarnation, control } => {
                let to = self.shared.topology.control(&worker).address();
                // P22: every control message carries the leader's epoch and names the worker that it is meant for.
                let message = ControlMessage { epoch: self.epoch, worker, incarnation, control };
                (OutboxAbout::Control, to, wire::encode(&message))
            }
        };
        self.counters.outbox += 1;
        self.outbox.unconfirmed.insert(self.counters.outbox);
        changes.batch.outbox.push(OutboxRow { id: self.counters.outbox, about, to, body });
    }
}

/// Counts a stale message, or a part of one, that was dropped (P12).
fn count_fenced(kind: &'static str) {
    metrics::counter!("longshore_fenced_total", "kind" => kind).increment(1);
}
