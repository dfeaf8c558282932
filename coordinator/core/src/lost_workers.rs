//! Bounds how many lost workers the core holds in memory. An autoscaled fleet loses ever more workers.
//!
//! Forgetting a worker is no decision, and so has no journal entry. The caller must [recall](Core::recall_workers) a
//! worker before it passes on an input that names one which the core does not [know](Core::knows_worker).

use std::cmp::Reverse;
use std::collections::BTreeSet;

use longshore_protocol::WorkerId;

use crate::journal::{Entry, Millis};
use crate::{Core, Illegal, JournalState};

/// How many lost workers stay in memory, and so in the list of workers, apart from those that open runs name. This many
/// are lost at once if a large fleet's network fails.
pub const LOST_WORKERS_KEPT: usize = 1000;

/// Workers are forgotten only once there are this many too many, because finding them reads all open steps.
const SLACK: usize = 250;

impl Core {
    /// Whether a worker is in memory. If it is not, it has never joined, or it is lost and forgotten.
    pub fn knows_worker(&self, worker: &WorkerId) -> bool {
        self.state.workers.contains_key(worker)
    }

    /// Like [`knows_worker`](Self::knows_worker), for an id that is in lower case because it is from a snapshot's name.
    pub fn knows_maker(&self, maker: &WorkerId) -> bool {
        self.knows_worker(maker) || self.fleet.by_lower_case.contains_key(maker.as_str())
    }

    /// Removes the workers from memory that have been lost the longest. Call this only when all entries are saved.
    pub fn forget_lost_workers(&mut self) {
        let mut lost: Vec<&WorkerId> =
            self.state.workers.iter().filter(|(_, it)| !it.alive).map(|(id, _)| id).collect();
        if lost.len() <= LOST_WORKERS_KEPT + SLACK {
            return;
        }
        let steps = self.state.runs.values().flat_map(|run| run.steps.iter());
        let owners = steps.flat_map(|(_, step)| &step.attempts).filter_map(|attempt| attempt.owner.as_ref());
        let needed: BTreeSet<&WorkerId> = owners.chain(self.fleet.transfers.with_fetched_copies()).collect();
        lost.sort_by_key(|worker| Reverse(self.fleet.silence(worker)));
        lost.truncate(lost.len() - LOST_WORKERS_KEPT);
        let unneeded: Vec<WorkerId> = lost.into_iter().filter(|worker| !needed.contains(worker)).cloned().collect();
        for worker in &unneeded {
            self.state.workers.remove(worker);
            // A join discards everything that the worker has reported.
            self.fleet.joined(worker);
            self.fleet.workers.remove(worker);
            self.fleet.by_lower_case.remove(&worker.as_str().to_ascii_lowercase());
        }
    }

    /// Loads forgotten workers back into memory, from the journal entries since their last `Joined` entries.
    ///
    /// # Errors
    /// An entry cannot follow those before it. Nothing changed.
    pub fn recall_workers(&mut self, entries: impl IntoIterator<Item = (Millis, Entry)>) -> Result<(), Illegal> {
        let mut past = JournalState::default();
        for (at, entry) in entries {
            past.apply(&entry, at)?;
        }
        for (id, worker) in past.workers {
            if !self.knows_worker(&id) {
                self.fleet.joined(&id);
                self.state.workers.insert(id, worker);
            }
        }
        Ok(())
    }
}
