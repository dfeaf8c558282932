//! Saves a batch's changes in one transaction, and only then publishes messages, replies to requests and acknowledges
//! deliveries (P3).

use std::collections::BTreeSet;

use futures_util::future::join_all;
use longshore_core::journal::Entry;
use longshore_protocol::RunId;
use longshore_protocol::broker::Delivery;
use longshore_protocol::output::Stream;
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
        // Delete expired documents only when documents are written, because only then can their table grow.
        changes.batch.expire_documents = (!changes.batch.documents.is_empty()).then_some(self.now);
        changes.batch.outbox_done = std::mem::take(&mut self.confirmed);
        let begun = ClockReading::now();
        self.shared.store.save(self.epoch, &changes.batch).await?;
        self.last_save = Instant::now();
        self.shared.leader_lease.renew(begun);
        metrics::histogram!("longshore_store_commit_seconds").record(begun.elapsed());
        metrics::histogram!("longshore_store_batch_inputs").record(inputs as f64);
        self.share_records(&mut changes).await;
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
            self.count_entry(row, &changes.batch);
        }
        self.move_rows_on(&mut changes);
        for run in &changes.done {
            self.forget(*run);
        }
        self.seal_logs();
        self.copies.start(&self.shared, &self.tasks);
        if changes.workers_changed {
            self.update_gauges();
        }
        ack(changes.acks).await;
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
        let log_rows = batch.log_rows.iter().map(|row| row.claim.run);
        let log_ends = batch.log_ends.iter().map(|end| end.claim.run);
        let partials = changes.partials.iter().map(|claim| claim.run);
        let changed: BTreeSet<RunId> = steps.chain(runs).chain(log_rows).chain(log_ends).chain(partials).collect();
        self.shared.feed.saved(changed);
    }

    fn count_entry(&self, row: &JournalRow, batch: &Batch) {
        entry_saved(&row.entry);
        if let Some(waited) = self.core.waited(&row.entry, row.at_ms) {
            attempt_waited(&waited);
        }
        if let Entry::Started { execution, attempt, .. } = &row.entry {
            let views = batch.steps.iter().map(|step| &step.view).chain(batch.results.iter().map(|row| &row.view.view));
            let attempts = views.filter(|view| view.execution == *execution).flat_map(|view| &view.attempts);
            attempts.filter(|view| view.attempt == *attempt).for_each(attempt_started);
        }
    }

    /// Frees the memory of a run that is done.
    fn forget(&mut self, run: RunId) {
        self.core.forget(run);
        self.logs.forget_run(run);
        // Remove the run's attempts from `early`, the bounded set of attempts whose output arrived before a worker
        // claimed them. Otherwise, attempts that are never claimed would fill the set, and the early output of other
        // attempts could no longer be requested again at once.
        self.early.retain(|early| early.run != run);
        self.open_steps.forget(run);
        self.usage.forget(run);
    }

    /// Starts tasks that move log lines from the database into chunk files, for each log that has enough lines for a
    /// chunk.
    fn seal_logs(&mut self) {
        for order in self.logs.to_seal() {
            let store = self.shared.store.clone();
            let files = self.shared.chunks.clone();
            let reports = self.tasks.reports.clone();
            self.tasks.spawn(async move {
                let chunks = files.seal(&*store, &order).await;
                // Ignore a send error, which means that this coordinator has stopped leading. The log stays open,
                // and the next leader moves its lines into chunk files.
                drop(reports.send(TaskResult::Sealed { claim: order.claim, chunks }).await);
            });
        }
    }
}

/// Acknowledges all messages concurrently. Done in sequence, each would cost a round trip to the connection's task.
async fn ack(deliveries: Vec<Delivery>) {
    for acked in join_all(deliveries.into_iter().map(Delivery::ack)).await {
        // Only log a failed acknowledgement. The connection is gone, so the broker redelivers the message, which is
        // then treated as a duplicate.
        if let Err(error) = acked {
            tracing::debug!(%error, "cannot ack a message");
        }
    }
}
