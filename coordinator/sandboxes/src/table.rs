//! The leader's in-memory copy of all sandbox records, so that calls do not have to read the store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use longshore_documents::sandbox_summary::PastSandboxes;
use longshore_documents::sandboxes::{Phase, Record, SandboxRecords};
use longshore_driver::clock_jumps::ClockReading;
use longshore_driver::leadership::Term;
use longshore_protocol::WorkerId;
use longshore_protocol::process::{wall_ms, watch};
use longshore_service::ServiceError;
use longshore_storage::store::documents::{Collection as _, DocumentChanges};
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::census::Census;
use crate::lifecycle::{self, Event};
use crate::{SandboxError, Sandboxes};

/// How long a request waits for this node to lead and load the records. A failover takes 3 s after a leader is killed.
const LOAD_WAIT: Duration = Duration::from_secs(8);

/// A sandbox gets a new run whenever it resumes from its files.
const FORMER_RUNS_MAX: usize = 10;

#[derive(Default)]
pub(crate) struct Table {
    all: Mutex<BTreeMap<String, Arc<Sandbox>>>,
    /// The ids of the sandboxes whose records name each worker.
    by_worker: Mutex<BTreeMap<WorkerId, BTreeSet<String>>>,
    /// The ids of the sandboxes that earlier leaders have created, by their [`Record::request_id`].
    inherited: Mutex<BTreeMap<String, String>>,
    /// This coordinator's current term as the leader. It is set only after the sandbox records have been loaded into
    /// `all`.
    term: watch::Sender<Option<Term>>,
    pub(crate) census: Census,
    /// Signals each jump of the wall clock.
    pub(crate) clock_jumps: watch::Sender<()>,
}

/// The leader's handle to one sandbox. It is valid only for the term of leadership in which it was created.
pub struct Sandbox {
    /// The sandbox's stored record, with a clock reading that is used to correct the record's timestamps if the wall
    /// clock jumps.
    record: watch::Sender<(Arc<Record>, ClockReading)>,
    term: Term,
    /// Held while the record changes and the supervisor is told about the change.
    pub(crate) turn: tokio::sync::Mutex<()>,
    /// How many attempts to evict this paused sandbox from memory have failed. Sandboxes with fewer failures are
    /// evicted first.
    pub(crate) failed_stores: AtomicU32,
}

impl Sandbox {
    fn new(record: Record, term: Term) -> Arc<Self> {
        let record = watch::Sender::new((Arc::new(record), ClockReading::now()));
        Arc::new(Self { record, term, turn: tokio::sync::Mutex::default(), failed_stores: AtomicU32::new(0) })
    }

    /// Returns when the record changes after this call.
    pub(crate) fn changed(&self) -> impl Future<Output = ()> + use<> {
        let mut record = self.record.subscribe();
        async move { _ = record.changed().await }
    }

    /// The term of leadership in which the record was loaded. All changes to the sandbox must run within this term.
    pub fn term(&self) -> Term {
        self.term.clone()
    }

    /// The current record. If the clock has jumped since the record was stored, the state's time is corrected, so that
    /// the sandbox keeps its remaining time.
    pub fn record(&self) -> Arc<Record> {
        let (record, clock) = self.record.borrow().clone();
        let Some(by_ms) = clock.jump_ms() else { return record };
        lifecycle::next(&record, Event::ClockJumped { by_ms }, wall_ms()).map_or(record, Arc::new)
    }

    /// Whether the clock has jumped since the record was stored.
    pub(crate) fn has_clock_jumped(&self) -> bool {
        self.record.borrow().1.jump_ms().is_some()
    }

    /// Fails with the reason if the sandbox has ended.
    pub fn check_exists(&self) -> Result<(), SandboxError> {
        let record = self.record();
        if record.phase(wall_ms()) == Phase::Ended { Err(SandboxError::unusable(&record)) } else { Ok(()) }
    }

    /// Fails with the reason if the sandbox is paused or has ended.
    pub fn check_runs(&self) -> Result<(), SandboxError> {
        let record = self.record();
        if record.phase(wall_ms()) == Phase::Running { Ok(()) } else { Err(SandboxError::unusable(&record)) }
    }

    /// Waits until the sandbox's end has been recorded.
    pub(crate) async fn ended(&self) {
        drop(self.record.subscribe().wait_for(|(record, _)| record.ending().is_some()).await);
    }
}

impl Table {
    /// Fills the table when this node becomes the leader.
    pub(crate) fn load(&self, term: Term, records: Vec<Record>) -> Vec<Arc<Sandbox>> {
        let by_request = |record: &Record| Some((record.request_id.clone()?, record.id.clone()));
        *self.inherited.lock() = records.iter().filter_map(by_request).collect();
        self.by_worker.lock().clear();
        for record in &records {
            self.index(None, record);
        }
        let entry = |record: Record| (record.id.clone(), Sandbox::new(record, term.clone()));
        *self.all.lock() = records.into_iter().map(entry).collect();
        let loaded = self.all();
        self.term.send_replace(Some(term));
        loaded
    }

    /// Empties the table when this node stops being the leader.
    pub(crate) fn unload(&self) {
        self.term.send_replace(None);
        self.all.lock().clear();
        self.by_worker.lock().clear();
        self.inherited.lock().clear();
    }

    /// The current term of leadership. `None` while this node is not the leader, or has not loaded the records yet.
    pub(crate) fn term(&self) -> Option<Term> {
        self.term.borrow().clone()
    }

    /// All sandboxes, oldest first.
    pub(crate) fn all(&self) -> Vec<Arc<Sandbox>> {
        self.all.lock().values().cloned().collect()
    }

    /// The sandboxes whose containers are on a worker.
    pub(crate) fn on_worker(&self, worker: &WorkerId) -> Vec<Arc<Sandbox>> {
        let ids = self.by_worker.lock().get(worker).cloned().unwrap_or_default();
        let all = self.all.lock();
        ids.iter().filter_map(|id| all.get(id)).cloned().collect()
    }

    /// Files a sandbox under the worker that its new record names, instead of the one that it named `before`.
    fn index(&self, before: Option<&WorkerId>, record: &Record) {
        let mut by_worker = self.by_worker.lock();
        if let Some(ids) = before.and_then(|worker| by_worker.get_mut(worker)) {
            ids.remove(&record.id);
        }
        if let Some(place) = record.place() {
            by_worker.entry(place.worker.clone()).or_default().insert(record.id.clone());
        }
    }

    /// Removes a sandbox from memory. Its stored document expires by itself.
    pub(crate) fn forget(&self, id: &str) {
        self.all.lock().remove(id);
    }
}

impl Sandboxes {
    /// The live sandbox that an earlier leader has created for this request. That leader may have died before it could
    /// store its response, so the client's next try must not create a second sandbox.
    pub fn inherited(&self, request_id: &str) -> Option<Arc<Sandbox>> {
        let id = self.table.inherited.lock().get(request_id)?.clone();
        let sandbox = self.table.all.lock().get(&id)?.clone();
        sandbox.check_exists().is_ok().then_some(sandbox)
    }

    /// Returns the current term of leadership. If this node is not the leader, waits a few seconds for it to take over.
    pub async fn term(&self) -> Result<Term, SandboxError> {
        let mut term = self.table.term.subscribe();
        drop(timeout(LOAD_WAIT, async { drop(term.wait_for(Option::is_some).await) }).await);
        // A standby says so even while the store is down.
        self.table.term().ok_or(ServiceError::NotLeading)?;
        self.check_not_replaced().await?;
        Ok(self.table.term().ok_or(ServiceError::NotLeading)?)
    }

    /// Fails if another coordinator has taken over. A leader that was frozen must not answer from its table, because
    /// its successor may have created, resumed or extended sandboxes (P21).
    pub(crate) async fn check_not_replaced(&self) -> Result<(), ServiceError> {
        match &self.service.live {
            Some(live) if !live.leader_lease.has_successor(&*self.service.store).await? => Ok(()),
            _ => Err(ServiceError::NotLeading),
        }
    }

    /// Reads the table as the leader.
    async fn read_table<T>(&self, read: impl FnOnce(&Table) -> T + Send) -> Result<T, SandboxError> {
        self.term().await?;
        let value = read(&self.table);
        // Another thread may have emptied the table in the meantime.
        self.table.term().ok_or(ServiceError::NotLeading)?;
        Ok(value)
    }

    /// Finds a sandbox of any tenant. The sandbox may have ended.
    pub async fn find(&self, id: &str) -> Result<Arc<Sandbox>, SandboxError> {
        self.read_table(|table| table.all.lock().get(id).cloned())
            .await?
            .ok_or_else(|| SandboxError::Unknown(id.to_owned()))
    }

    /// Finds a sandbox of `tenant`. Another tenant's sandbox is reported as unknown.
    pub async fn find_of(&self, tenant: &str, id: &str) -> Result<Arc<Sandbox>, SandboxError> {
        Some(self.find(id).await?)
            .filter(|it| it.record().tenant == tenant && !it.record().container.equipment.is_internal())
            .ok_or_else(|| SandboxError::Unknown(id.to_owned()))
    }

    /// The sandboxes of all tenants, oldest first.
    pub async fn all(&self) -> Result<Vec<Arc<Sandbox>>, SandboxError> {
        self.read_table(Table::all).await
    }

    pub(crate) async fn insert(&self, record: Record) -> Result<Arc<Sandbox>, SandboxError> {
        let term = self.term().await?;
        self.service.save(document(&record)).await?;
        self.table.index(None, &record);
        let id = record.id.clone();
        let sandbox = Sandbox::new(record, term);
        self.table.all.lock().insert(id, Arc::clone(&sandbox));
        Ok(sandbox)
    }

    /// Saves a sandbox's changed record in one transaction with the changes in `also`. The caller must hold the
    /// sandbox's `turn` lock.
    pub(crate) async fn update(
        &self,
        sandbox: &Sandbox,
        mut record: Record,
        mut also: DocumentChanges,
    ) -> Result<(), SandboxError> {
        let clock = ClockReading::now();
        let before = sandbox.record();
        let left = before.place().filter(|place| record.place() != Some(place)).map(|place| place.claim.run);
        record.former_runs = before.former_runs.iter().copied().chain(left).collect();
        record.former_runs.drain(..record.former_runs.len().saturating_sub(FORMER_RUNS_MAX));
        also.extend(PastSandboxes::keep(&record, wall_ms()));
        also.extend(document(&record));
        self.service.save(also).await?;
        self.table.index(before.place().map(|place| &place.worker), &record);
        sandbox.record.send_replace((Arc::new(record), clock));
        Ok(())
    }
}

fn document(record: &Record) -> DocumentChanges {
    SandboxRecords::put(&record.id, record, record.forgotten_at_ms())
}

/// Hashes arbitrary text into characters that are allowed in a document id.
pub(crate) fn id_part(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_hex()[..32].to_owned()
}

#[cfg(test)]
mod tests;
