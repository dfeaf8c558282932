//! Loads lost workers that the core has forgotten, when an input names them.

use std::collections::BTreeSet;

use longshore_core::journal::{Entry, Input, RowsAnswer};
use longshore_protocol::WorkerId;
use longshore_storage::store::StoreError;
use longshore_storage::store::batch::Batch;
use longshore_storage::store::workers::workers_named_in;

use super::Writer;
use super::changes::Changes;

/// The workers that a batch names and the core does not know, and the inputs that wait for them.
#[derive(Default)]
pub(super) struct UnknownWorkers {
    workers: BTreeSet<WorkerId>,
    inputs: Vec<Input>,
}

impl Writer {
    /// Passes an input to the core. An input that needs an unknown worker waits until the end of the batch, because only
    /// the store can tell a new worker from one that returns (P10). All inputs of that worker wait, so they stay in order.
    pub(super) fn apply_with_workers(&mut self, input: Input, changes: &mut Changes) {
        let is_unknown = |worker: &WorkerId| !self.core.knows_worker(worker);
        let unknown = &mut changes.unknown_workers;
        let needed: Vec<WorkerId> = match &input {
            Input::Event(message) if is_unknown(&message.worker) => vec![message.worker.clone()],
            Input::Heartbeat(heartbeat) => {
                // P27: a host may evict only the snapshots that were made by this fleet's workers. It asks again, so the
                // heartbeat need not wait for them.
                let makers =
                    heartbeat.offered_for_eviction().iter().filter_map(|snapshot| snapshot.owner()?.parse().ok());
                unknown.workers.extend(makers.filter(|maker| !self.core.knows_maker(maker)));
                Vec::from_iter(is_unknown(&heartbeat.worker).then(|| heartbeat.worker.clone()))
            }
            // P32: a retried row keeps the results of steps only if their workers are known.
            Input::Rows { answer: RowsAnswer::Retried(rows), .. } => {
                let entries = rows.iter().flat_map(|row| &row.entries).map(|(_, entry)| entry);
                workers_named_in(entries).into_iter().filter(is_unknown).collect()
            }
            _ => Vec::new(),
        };
        if needed.is_empty() {
            self.apply(&input, changes);
        } else {
            unknown.workers.extend(needed);
            unknown.inputs.push(input);
        }
    }

    /// Looks up the batch's unknown workers with one query, and passes the inputs that have waited to the core.
    pub(super) async fn recall_workers(&mut self, changes: &mut Changes) -> Result<(), StoreError> {
        let UnknownWorkers { workers, inputs } = std::mem::take(&mut changes.unknown_workers);
        if workers.is_empty() {
            return Ok(());
        }
        let rows = self.shared.store.workers_for_writer(&workers).await?;
        let recalled = self.core.recall_workers(rows.into_iter().map(|row| (row.at_ms, row.entry)));
        recalled.map_err(|illegal| StoreError::Unreadable { what: "a worker's journal", why: illegal.to_string() })?;
        for input in inputs {
            self.apply(&input, changes);
        }
        Ok(())
    }

    /// Frees the memory of workers that were lost long ago, if a saved batch has lost more.
    pub(super) fn forget_lost_workers(&mut self, saved: &Batch) {
        if saved.entries.iter().any(|row| matches!(row.entry, Entry::LeaseEnded { .. })) {
            self.core.forget_lost_workers();
        }
    }
}
