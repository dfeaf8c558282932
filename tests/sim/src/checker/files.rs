//! Follows files through the journal: which ones each attempt must see on any host (P23, P24), and which snapshots
//! hosts must keep or remove (P27).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use longshore_core::journal::{Entry, JournaledBase};
use longshore_protocol::control::{Control, ControlMessage};
use longshore_protocol::transfer::TransferEnd;
use longshore_protocol::{RunId, SnapshotId, wire};

use super::{Checker, Key};
use crate::plan::{Fault, Files, Image, Plan};
use crate::store::Tables;
use crate::world::World;

#[derive(Default)]
pub(super) struct Lineage {
    /// The files after each attempt that has a result.
    written: BTreeMap<Key, Files>,
    snapshots: BTreeMap<SnapshotId, Files>,
    /// Attempts of cached steps whose image was not resolved. Other attempts may commit a snapshot under the same name.
    keyless: BTreeSet<Key>,
    /// For each attempt, the journal entry at which the coordinator first knew that the attempt may have a snapshot.
    known_since: BTreeMap<Key, u64>,
    retried_at: BTreeMap<RunId, u64>,
    /// Orders to remove or evict a snapshot, each with the entries of its transaction.
    removals: Vec<(Range<u64>, SnapshotId)>,
    /// The containers in which children of each step have started.
    containers: BTreeSet<(usize, String)>,
}

impl Lineage {
    pub(super) fn new(tables: &Tables, world: &World) -> Self {
        let mut removals = Vec::new();
        for (entries, body) in &tables.orders {
            match wire::decode::<ControlMessage>(body).map(|message| message.control) {
                Ok(Control::RemoveSnapshot { snapshot }) => removals.push((entries.clone(), snapshot)),
                Ok(Control::Evict { snapshots }) => {
                    world.count("eviction allowed");
                    removals.extend(snapshots.into_iter().map(|snapshot| (entries.clone(), snapshot)));
                }
                _ => {}
            }
        }
        Self { removals, ..Self::default() }
    }
}

impl Checker<'_> {
    pub(super) fn check_files(&mut self, seq: u64, entry: &Entry) {
        match entry {
            Entry::RetryAsked { run, .. } => self.lineage.retried_at.extend([(*run, seq)]),
            Entry::Dispatched { execution, attempt, base, .. } => self.starts_from(seq, (*execution, *attempt), base),
            Entry::Accepted { execution, attempt, worker, .. } if self.steps[execution].1.from.is_none() => {
                let files = self.image_of(worker.as_str());
                self.attempts.entry((*execution, *attempt)).or_default().files.get_or_insert(files);
            }
            Entry::Started { execution, container, .. } => {
                let parent = self.steps[execution].1.from;
                if parent.is_some_and(|parent| !self.lineage.containers.insert((parent, container.clone()))) {
                    self.world.count("container reused by a sibling");
                }
            }
            Entry::Ended { execution, attempt, .. } => self.wrote(seq, (*execution, *attempt)),
            Entry::Reused { execution, attempt, shared, .. } => {
                let files = shared.result.snapshot.as_ref().and_then(|id| self.lineage.snapshots.get(id));
                self.lineage.written.extend(files.map(|files| ((*execution, *attempt), files.clone())));
                self.lineage.known_since.insert((*execution, *attempt), seq);
            }
            Entry::Transferred { transfer, .. } => match transfer.end {
                TransferEnd::Fetched if transfer.snapshot.is_image() => self.world.count("image moved"),
                TransferEnd::Fetched => self.world.count("snapshot moved"),
                TransferEnd::Failed { .. } => self.world.count("transfer failed"),
                TransferEnd::Pushed { .. } => {}
            },
            _ => {}
        }
    }

    fn image_of(&self, host: &str) -> Files {
        Files::of_image((self.plan.image != Image::InRegistry).then_some(host))
    }

    fn starts_from(&mut self, seq: u64, key: Key, base: &JournaledBase) {
        let (run, step) = self.steps[&key.0];
        let image = self.images.get(&run.id);
        self.lineage.keyless.extend((step.cache.is_some() && image.is_none()).then_some(key));
        self.lineage.known_since.insert(key, seq);
        let files = if let JournaledBase::Parent { execution, attempt, snapshot } = base {
            let parent = (*execution, *attempt);
            let (of, planned) = self.steps[execution];
            let passed = self.attempts[&parent].result().is_some_and(|result| result.outcome.is_passed());
            if !passed || of.id != run.id || step.from.is_none_or(|at| run.steps[at].name != planned.name) {
                self.violated(format!("#{seq} {} starts from {parent:?}, which is no pass of its parent", step.name));
            }
            // Skip rebuilds, because the coordinator cannot know in advance which snapshots a rebuild will need.
            if let Some(snapshot) = snapshot.as_ref().filter(|_| !self.is_rebuild(key.0)) {
                let since =
                    self.lineage.known_since[&parent].max(self.lineage.retried_at.get(&run.id).copied().unwrap_or(0));
                let mut removals = self.lineage.removals.iter();
                if removals.any(|(entries, id)| id == snapshot && since < entries.start && entries.end <= seq) {
                    self.violated(format!("#{seq} {snapshot} was removed while {} needed it (P27)", step.name));
                }
            }
            self.lineage.written.get(&parent).cloned()
        } else {
            image.map(|image| self.image_of(image.engine.as_str().trim_start_matches("engine-")))
        };
        self.attempts.entry(key).or_default().files = files;
    }

    fn wrote(&mut self, seq: u64, key: Key) {
        let (run, step) = self.steps[&key.0];
        let facts = &self.attempts[&key];
        if self.lineage.keyless.contains(&key) {
            self.lineage.known_since.insert(key, seq);
        } else if let (Some(files), Some(result)) = (&facts.files, facts.result()) {
            let files = files.clone().after(run.id, step, key.1);
            self.lineage.snapshots.extend(result.snapshot.clone().map(|snapshot| (snapshot, files.clone())));
            self.lineage.written.insert(key, files);
        }
    }
}

/// Whether a snapshot may be on a host after all runs. An order to remove one is sent once: if a fault destroys it,
/// the snapshot stays until the host needs room.
pub fn may_stay(plan: &Plan, host: &str, snapshot: &SnapshotId) -> bool {
    let mut steps = plan.runs.iter().flat_map(|run| run.steps.iter().map(move |step| (run, step)));
    match snapshot.owner() {
        // If a fault interrupts the forking of a sandbox, the fork's snapshot is removed only after an hour.
        _ if !plan.agents.is_empty() => snapshot.is_image() || !plan.is_quiet(),
        None => {
            snapshot.is_image()
                || !plan.history.is_empty()
                || steps.any(|(_, step)| step.cache.is_some())
                || plan.runs.iter().filter_map(|run| run.rows.as_ref()).any(|rows| rows.is_cached)
        }
        Some(owner) if owner == host => {
            !plan.is_quiet()
                || steps.any(|(run, step)| step.always && snapshot.as_str().contains(&run.execution(step).to_hex()))
        }
        // The order to remove a transferred copy is sent again after each worker restart, and by each new leader.
        Some(_) => plan
            .faults
            .iter()
            .any(|(_, fault)| matches!(fault, Fault::Purge { .. } | Fault::Delete { .. } | Fault::EngineError { .. })),
    }
}
