//! Saves a batch's changes in one transaction, and only then publishes messages, replies to requests and acknowledges
//! deliveries (P3).

use std::collections::BTreeSet;

use longshore_core::journal::Entry;
use longshore_core::view::StepView;
use longshore_protocol::RunId;
use longshore_protocol::broker::Delivery;
use longshore_protocol::event::AttemptId;
use longshore_protocol::output::Stream;
use longshore_storage::logs::seal::seal;
use longshore_storage::store::StoreError;
use longshore_storage::store::batch::{Batch, RunRow, StepRow};
use longshore_storage::store::recover::JournalRow;
use tokio::time::Instant;

use super::Writer;
use super::branch_turns::Turns;
use super::changes::Changes;
use crate::clock_jumps::ClockReading;
use crate::inputs::TaskResult;
use crate::metrics::{attempt_started, attempt_waited, entry_saved};

impl Writer {
    /// Saves a batch in one transaction. `inputs` is the number of inputs in the batch.
    pub(super) async fn save(&mut self, mut changes: Changes, inputs: usize) -> Result<(), StoreError> {
        self.add_views(&mut changes);
        let turns = Turns::record(&*self.shared.store, &mut changes.batch).await?;
        self.add_deliveries(&mut changes, turns);
        self.add_statuses(&mut changes);
        for results in std::mem::take(&mut self.sealed) {
            changes.batch.chunks.extend(self.logs.sealer.finish(results));
        }
        // Delete expired documents only when documents are written, because only then can their table grow.
        changes.batch.expire_documents = (!changes.batch.documents.is_empty()).then_some(self.now);
        changes.batch.outbox_done = std::mem::take(&mut self.confirmed);
        let begun = ClockReading::now();
        self.shared.store.save(self.epoch, &changes.batch).await?;
        self.last_save = Instant::now();
        self.store_time += begun.elapsed();
        self.shared.leader_lease.renew(begun);
        metrics::histogram!("longshore_store_commit_seconds").record(begun.elapsed());
        metrics::histogram!("longshore_store_batch_inputs").record(inputs as f64);
        self.share_records(&mut changes).await;
        self.forget_lost_workers(&changes.batch);
        self.after_save(changes).await;
        Ok(())
    }

    /// Adds the changed views of runs and steps to the batch, for the tables that the API reads.
    fn add_views(&mut self, changes: &mut Changes) {
        // Write the steps first, so that readers see a run settle after its last step. Write the instances of a
        // computed matrix before the placeholder step that represents the whole matrix.
        let (instances, others): (Vec<&_>, Vec<&_>) =
            changes.steps.iter().partition(|(run, index)| self.core.is_instance(*run, *index));
        for (run, index) in instances.into_iter().chain(others) {
            if let Some(view) = self.core.step_view(*run, *index) {
                self.counters.change += 1;
                self.open_steps.put(*run, *index, view.phase);
                changes.batch.steps.push(StepRow { change: self.counters.change, run: *run, index: *index, view });
            }
        }
        self.add_results(changes);
        let done_by_steps = changes.steps.iter().map(|(run, _)| *run).filter(|run| self.core.is_done(*run));
        let runs: BTreeSet<RunId> = changes.runs.iter().copied().chain(done_by_steps).collect();
        for run in runs {
            if let Some(summary) = self.core.run_summary(run) {
                self.counters.change += 1;
                let done = self.core.is_done(run);
                let pipeline_hash = changes.hashes.remove(&run).unwrap_or_default();
                changes.batch.runs.push(RunRow { change: self.counters.change, summary, pipeline_hash, done });
                changes.done.extend(done.then_some(run));
            }
        }
    }

    /// Publishes messages, sends replies, wakes readers and acknowledges deliveries. Call this only once the batch is
    /// on disk, because none of its effects must be visible earlier.
    pub(super) async fn after_save(&mut self, mut changes: Changes) {
        self.publish(&mut changes);
        self.wake_webhook_sender(&changes.batch);
        self.shared.feed.documents_saved(&changes.batch.documents);
        std::mem::take(&mut changes.replies).send();
        self.wake_readers(&changes);
        for stream in [Stream::Stdout, Stream::Stderr] {
            metrics::counter!("longshore_output_bytes_total", "stream" => stream.word())
                .increment(changes.output.of(stream));
        }
        metrics::counter!("longshore_log_chunks_total").increment(changes.batch.chunks.len() as u64);
        for row in &changes.batch.entries {
            self.count_entry(row);
        }
        count_starts(&changes.batch);
        self.move_rows_on(&mut changes);
        for run in &changes.done {
            self.forget(*run);
        }
        self.seal_logs();
        self.copies.start(&self.shared, &self.tasks);
        if changes.workers_changed {
            self.update_gauges();
        } else if !changes.workers.is_empty() {
            self.update_workers(&changes.workers);
        }
        // Only log a failed acknowledgement. The connection is gone, so the broker redelivers the messages, which are
        // then treated as duplicates.
        if let Err(error) = Delivery::ack_all(changes.acks).await {
            tracing::debug!(%error, "cannot ack messages");
        }
    }

    /// Hands the batch's messages to the publisher.
    fn publish(&self, changes: &mut Changes) {
        let rows = std::mem::take(&mut changes.batch.outbox);
        let newest = self.tasks.newest_rows.borrow().next(rows);
        if let Some(newest) = newest {
            self.tasks.newest_rows.send_replace(newest);
        }
    }

    /// Wakes the streams of changed runs. Unfinished lines are shown first, now that everything before them is
    /// readable.
    fn wake_readers(&self, changes: &Changes) {
        for claim in &changes.partials {
            if let Some(step) = self.core.log_name(claim) {
                self.shared.feed.show(claim, &step, self.logs.partial(claim));
            }
        }
        let batch = &changes.batch;
        let steps = batch.steps.iter().map(|row| row.run).chain(batch.results.iter().map(|row| row.run));
        let runs = batch.runs.iter().map(|row| row.summary.run);
        // Each log that has new rows also has a new end.
        let logs = batch.log_ends.iter().map(|end| &end.claim).chain(&changes.partials);
        let changed: BTreeSet<RunId> = steps.chain(runs).chain(logs.clone().map(|claim| claim.run)).collect();
        let executions =
            views(batch).flat_map(|view| view.rebuilds.iter().map(|it| it.execution).chain([view.execution]));
        self.shared.feed.logs_saved(logs.map(|claim| claim.execution).chain(executions));
        self.shared.feed.first_steps.saved(&batch.steps);
        self.shared.feed.saved(changed);
    }

    fn count_entry(&self, row: &JournalRow) {
        entry_saved(&row.entry);
        if let Some(waited) = self.core.waited(&row.entry, row.at_ms) {
            attempt_waited(&waited);
        }
    }

    /// Frees the memory of a run that is done.
    fn forget(&mut self, run: RunId) {
        self.core.forget(run);
        self.logs.forget_run(run);
        // Remove the run's attempts from `early`, the bounded set of attempts whose output arrived before a worker
        // claimed them. Otherwise, attempts that are never claimed would fill the set, and the early output of other
        // attempts could no longer be requested again at once.
        self.early.extract_if(AttemptId::all_of(run), |_| true).for_each(drop);
        self.open_steps.forget(run);
        self.usage.forget(run);
    }

    /// Starts tasks that seal the logs which are due.
    fn seal_logs(&mut self) {
        while let Some(orders) = self.logs.sealer.next_task() {
            let store = self.shared.store.clone();
            let files = self.shared.chunks.clone();
            let reports = self.tasks.reports.clone();
            self.tasks.spawn(async move {
                let results = seal(&*store, &files, orders).await;
                // Ignore a send error, which means that this coordinator has stopped leading. The lines stay in their
                // rows, where readers find them too.
                drop(reports.send(TaskResult::Sealed(results)).await);
            });
        }
    }
}

/// The changed views of steps, with those of data rows.
fn views(batch: &Batch) -> impl Iterator<Item = &StepView> {
    batch.steps.iter().map(|step| &step.view).chain(batch.results.iter().map(|row| &row.view.view))
}

/// Records the metrics of the attempts that a batch has started.
fn count_starts(batch: &Batch) {
    let start = |row: &JournalRow| match row.entry {
        Entry::Started { execution, attempt, .. } => Some((execution, attempt)),
        _ => None,
    };
    let started: BTreeSet<_> = batch.entries.iter().filter_map(start).collect();
    for view in views(batch) {
        view.attempts.iter().filter(|it| started.contains(&(view.execution, it.attempt))).for_each(attempt_started);
    }
}
