//! The table of this worker's attempts (P9), in memory and on disk.
//!
//! An attempt is in the table from before its `accepted` is sent until it is settled or abandoned. While the attempt
//! runs, only its task changes it; afterwards only control messages do.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;

use longshore_engine::BootTime;
use longshore_protocol::ImageHash;
use longshore_protocol::event::{AttemptId, AttemptRecord, Finished, Phase};
use longshore_protocol::job::{Base, Job};
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::output::Offsets;
use longshore_protocol::process::{blocking, watch};
use parking_lot::{Mutex, MutexGuard};
use tokio_util::sync::CancellationToken;

use super::gathering::Gathering;
use super::handle::{AttemptHandle, SpoolProgress};
use super::lease::Lease;
use super::secrets::{SecretValues, Secrets};
use super::stop::{StopReason, Stopper};
use super::unsettled::UnsettledValues;
use crate::disk::Disk;
use crate::disk::log::{Durable, RecordLog};
use crate::disk::records::{AttemptKey, CommandResult, Entry, ParkedContainer, Unfinished, attempt_id_of};
use crate::disk::space::SpoolSpace;
use crate::metrics::SPOOL_BYTES;
use crate::reports::Inherited;

/// How many ids of deleted attempts the worker remembers in order to recognize duplicate jobs. Each takes some tens of
/// bytes. Far fewer attempts than this can end while a new leader is republishing the old leader's jobs.
const FORGOTTEN_MAX: usize = 4096;

/// All attempts of this worker.
pub(crate) struct Attempts {
    disk: Arc<Disk>,
    log: RecordLog,
    space: Arc<SpoolSpace>,
    table: Mutex<Table>,
    pub(crate) values: UnsettledValues,
}

#[derive(Default)]
struct Table {
    attempts: BTreeMap<AttemptKey, Row>,
    /// The new attempts whose records are still being written. They are not reported to the coordinator yet, but a
    /// duplicate of their job is already rejected.
    claiming: BTreeSet<AttemptKey>,
    /// The attempts whose records were deleted most recently, oldest first. They are remembered because the broker may
    /// deliver their jobs again (P3).
    forgotten: VecDeque<AttemptKey>,
}

struct Row {
    record: AttemptRecord,
    /// The parent whose files the attempt is waiting for.
    waits_for: Option<AttemptKey>,
    stop: Stopper,
    progress: watch::Sender<SpoolProgress>,
    lease: watch::Sender<Lease>,
    secrets: watch::Sender<Secrets>,
    forgotten: CancellationToken,
}

impl Row {
    fn is_finished(&self) -> bool {
        matches!(self.record.phase, Phase::Finished(_))
    }
}

impl Table {
    fn remember_forgotten(&mut self, key: AttemptKey) {
        if self.forgotten.len() == FORGOTTEN_MAX {
            self.forgotten.pop_front();
        }
        self.forgotten.push_back(key);
    }

    /// Whether the attempt is or was in the table.
    fn knows(&self, key: AttemptKey) -> bool {
        self.attempts.contains_key(&key) || self.forgotten.contains(&key)
    }
}

/// Where an attempt's result is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recorded {
    OnDisk,
    InMemory,
}

/// Methods that add attempts to the worker's table and remove them from it.
impl Attempts {
    pub(crate) fn new(disk: Arc<Disk>, log: RecordLog, space: Arc<SpoolSpace>) -> Self {
        Self { disk, log, space, table: Mutex::default(), values: UnsettledValues::default() }
    }

    /// Registers a job's attempt, and writes its record to disk (P4). Returns `None` if the worker has this attempt or
    /// had it recently. Running the attempt twice would reuse the names of its snapshot and its container.
    pub(crate) async fn claim(&self, job: &Job) -> io::Result<Option<AttemptHandle>> {
        let claim = attempt_id_of(job);
        let key = AttemptKey::of(&claim);
        {
            let mut table = self.lock();
            if table.knows(key) || !table.claiming.insert(key) {
                return Ok(None);
            }
        }
        let written = self.log.append(Entry::Claimed { job: Box::new(job.clone()) }, Durable::Host).await;
        let claimed = match written {
            Ok(()) => {
                let record = AttemptRecord { claim, phase: Phase::Preparing };
                let progress = SpoolProgress { gathering: Gathering::of(job), ..SpoolProgress::default() };
                Ok(Some(self.insert(record, parent_of(&job.base), Secrets::of(job), progress)))
            }
            Err(error) => {
                // Append an entry that deletes the attempt's record, because the record might have reached the disk
                // despite the error.
                self.append(Entry::Forgotten { claim }).await;
                Err(error)
            }
        };
        self.lock().claiming.remove(&key);
        claimed
    }

    /// P10: adopts an attempt that the worker's previous process had not finished.
    pub(crate) fn adopt(&self, attempt: &Unfinished, progress: SpoolProgress) -> AttemptHandle {
        let waits_for = parent_of(&attempt.job.base).filter(|_| attempt.taken.is_none() && !attempt.running);
        let progress = SpoolProgress { gathering: Gathering::of(&attempt.job), ..progress };
        self.insert(attempt.record(), waits_for, Secrets::of(&attempt.job), progress)
    }

    /// P10: after a restart, registers a finished attempt whose result the coordinator has not acknowledged yet.
    pub(crate) fn adopt_finished(&self, finished: &Finished, progress: SpoolProgress) -> AttemptHandle {
        let phase = Phase::Finished(Box::new(finished.clone()));
        let record = AttemptRecord { claim: finished.claim.clone(), phase };
        self.insert(record, None, Secrets::Unneeded, progress)
    }

    fn insert(
        &self,
        record: AttemptRecord,
        waits_for: Option<AttemptKey>,
        secrets: Secrets,
        progress: SpoolProgress,
    ) -> AttemptHandle {
        let stop = Stopper::default();
        let share = self.space.share();
        // Ignore a failed reservation. A spool from before the restart is already on the disk, whether it fits the
        // limit or not.
        share.try_reserve(progress.held());
        let progress = watch::Sender::new(progress);
        let lease = watch::Sender::default();
        let secrets = watch::Sender::new(secrets);
        let forgotten = CancellationToken::new();
        let key = AttemptKey::of(&record.claim);
        let handle = AttemptHandle {
            key,
            claim: record.claim.clone(),
            spool: self.disk.spool_path(key),
            progress: progress.clone(),
            partials: watch::Sender::default(),
            share,
            stop: stop.subscribe(),
            lease: lease.clone(),
            secrets: secrets.clone(),
            forgotten: forgotten.clone(),
        };
        self.values.add(&record.phase);
        self.lock().attempts.insert(key, Row { record, waits_for, stop, progress, lease, secrets, forgotten });
        handle
    }

    /// Removes an attempt with its record and its spool.
    pub(crate) async fn forget(&self, key: AttemptKey) {
        let row = {
            let mut table = self.lock();
            let Some(row) = table.attempts.remove(&key) else { return };
            table.remember_forgotten(key);
            row
        };
        self.values.remove(&row.record.phase);
        row.forgotten.cancel();
        let held = row.progress.borrow().held();
        metrics::gauge!(SPOOL_BYTES).decrement(held as f64);
        // This entry need not be synced. If the record reappears after a crash, the coordinator tells the worker again
        // to delete it.
        self.append(Entry::Forgotten { claim: row.record.claim }).await;
        let disk = Arc::clone(&self.disk);
        if let Err(error) = blocking(move || disk.remove_spool(key)).await {
            tracing::error!(%error, "cannot remove a spool");
        }
    }
}

/// Methods with which a running attempt records its progress.
impl Attempts {
    /// Records that the attempt is no longer waiting for its parent's files, because it has them or will never get
    /// them.
    pub(crate) fn stop_waiting_for_parent(&self, key: AttemptKey) {
        if let Some(row) = self.lock().attempts.get_mut(&key) {
            row.waits_for = None;
        }
    }

    /// P19: records that the attempt takes over a finished step's idle container. The entry needs no fsync,
    /// because a crash of the host also ends the container, and the files of a dead container are never used.
    pub(crate) async fn take_container(&self, claim: &AttemptId, parked: &ParkedContainer) -> io::Result<()> {
        let entry = Entry::TookContainer { claim: claim.clone(), parked: Box::new(parked.clone()) };
        self.log.append(entry, Durable::Process).await
    }

    /// P10: records the attempt's devices, so that a restarted worker does not give them to another attempt. The entry
    /// is written but not synced, because a crash of the host also ends the container that uses the devices.
    pub(crate) async fn take_devices(&self, claim: &AttemptId, devices: &[String]) -> io::Result<()> {
        self.log.append(Entry::TookDevices { claim: claim.clone(), devices: devices.to_vec() }, Durable::Process).await
    }

    /// P10: records the test reports that earlier steps have left, so that a restarted worker does not count them as
    /// this attempt's own.
    pub(crate) async fn found_reports(&self, claim: &AttemptId, reports: Inherited) {
        self.append(Entry::FoundReports { claim: claim.clone(), reports }).await;
    }

    /// Records that the command was started. If the entry cannot be written, a restarted worker learns of the command
    /// from the Engine.
    pub(crate) async fn running(&self, claim: &AttemptId, image: Option<ImageHash>) {
        self.set_phase(AttemptKey::of(claim), Phase::Running);
        self.append(Entry::Running { claim: claim.clone(), image }).await;
    }

    /// Records that the command is being stopped, because the attempt was cancelled.
    pub(crate) async fn cancelled(&self, claim: &AttemptId, by: &CancelledBy) {
        self.append(Entry::Cancelled { claim: claim.clone(), by: by.clone() }).await;
    }

    /// Records that the command is being stopped because the worker is shutting down.
    pub(crate) async fn handed_back(&self, claim: &AttemptId) {
        self.append(Entry::HandedBack { claim: claim.clone() }).await;
    }

    /// Records that the host was restarted during the attempt, in case the worker restarts once more.
    pub(crate) async fn host_restarted(&self, claim: &AttemptId) {
        self.append(Entry::HostRestarted { claim: claim.clone() }).await;
    }

    /// Records the command's result, after which the supervisor is free to forget it (P16). The entry also marks the
    /// start of a commit (P19). After a crash no step is allowed to continue in the container, because that commit
    /// might still be running.
    pub(crate) async fn ended(&self, claim: &AttemptId, ended: CommandResult) -> io::Result<()> {
        self.set_phase(AttemptKey::of(claim), Phase::Snapshotting);
        self.stop_gathering(AttemptKey::of(claim));
        self.log.append(Entry::CommandEnded { claim: claim.clone(), ended: Box::new(ended) }, Durable::Process).await
    }

    /// Changes an attempt's phase in memory only. A restarted worker works out the phase by itself.
    pub(crate) fn set_phase(&self, key: AttemptKey, phase: Phase) {
        if let Some(row) = self.lock().attempts.get_mut(&key) {
            row.record.phase = phase;
        }
    }

    /// Records an attempt's result and any container that is kept for its child, first on disk and then in memory (P9).
    /// Returns `None` if the attempt was abandoned in the meantime, in which case the result must not be reported.
    pub(crate) async fn finish(
        &self,
        key: AttemptKey,
        finished: &Finished,
        parked: Option<&ParkedContainer>,
    ) -> Option<Recorded> {
        self.stop_gathering(key);
        let mut recorded = Recorded::OnDisk;
        let boxed = Box::new(finished.clone());
        let entry = Entry::Finished { finished: boxed.clone(), parked: parked.cloned().map(Box::new) };
        if let Err(error) = self.log.append(entry, Durable::Host).await {
            // Only log the failed write. The result is still reported from memory. It would only be lost if the worker
            // crashed before the coordinator has acknowledged the result.
            tracing::error!(%error, "cannot write the record of a finished attempt");
            recorded = Recorded::InMemory;
        }
        let mut table = self.lock();
        let row = table.attempts.get_mut(&key)?;
        if row.stop.subscribe().reason() == Some(StopReason::Abandoned) {
            return None;
        }
        row.record.phase = Phase::Finished(boxed);
        self.values.add(&row.record.phase);
        row.waits_for = None;
        row.secrets.send_replace(Secrets::Unneeded);
        Some(recorded)
    }

    /// P15: the attempt's command has ended, so the rest of its output is sent at once.
    fn stop_gathering(&self, key: AttemptKey) {
        if let Some(row) = self.lock().attempts.get(&key) {
            row.progress.send_if_modified(|progress| progress.gathering.take().is_some());
        }
    }

    /// Appends an entry that is useful after a restart, but not essential.
    async fn append(&self, entry: Entry) {
        if let Err(error) = self.log.append(entry, Durable::Process).await {
            tracing::error!(%error, "cannot write the record of an attempt");
        }
    }
}

/// Methods that apply the coordinator's control messages.
impl Attempts {
    /// Tells an attempt's task to stop. Returns the result if the attempt has finished already.
    pub(crate) fn stop(&self, key: AttemptKey, reason: StopReason) -> Option<Finished> {
        let table = self.lock();
        let row = table.attempts.get(&key)?;
        if let Phase::Finished(finished) = &row.record.phase {
            return Some((**finished).clone());
        }
        row.stop.request(reason);
        None
    }

    /// Handles a second cancellation: the stopped attempt gives up any outputs that it has not collected yet.
    pub(crate) fn stop_collecting(&self, key: AttemptKey) {
        if let Some(row) = self.lock().attempts.get(&key) {
            row.stop.end_grace();
        }
    }

    /// Tells every task to stop.
    pub(crate) fn stop_all(&self, reason: &StopReason) {
        for row in self.lock().attempts.values() {
            row.stop.request(reason.clone());
        }
    }

    /// P14: sends the output again from `stored` on.
    pub(crate) fn resend(&self, key: AttemptKey, stored: Offsets) {
        if let Some(row) = self.lock().attempts.get(&key) {
            row.progress.send_modify(|progress| {
                progress.stored = stored;
                progress.resends += 1;
            });
        }
    }

    /// P15: records that the coordinator has stored the output up to `stored`.
    pub(crate) fn stored(&self, key: AttemptKey, stored: Offsets) {
        if let Some(row) = self.lock().attempts.get(&key) {
            row.progress.send_modify(|progress| {
                let Offsets { stdout, stderr } = progress.stored;
                progress.stored = Offsets { stdout: stdout.max(stored.stdout), stderr: stderr.max(stored.stderr) };
            });
        }
    }

    /// P15: from now on, the attempts that the worker has send their output at once.
    pub(crate) fn stop_all_gathering(&self) {
        for row in self.lock().attempts.values() {
            row.progress.send_if_modified(|progress| progress.gathering.take().is_some());
        }
    }

    /// P15: records whether somebody follows the attempt's log.
    pub(crate) fn follow(&self, key: AttemptKey, followed: bool) {
        if let Some(row) = self.lock().attempts.get(&key) {
            row.progress.send_modify(|progress| {
                progress.gathering = progress.gathering.map(|gathering| Gathering { followed, ..gathering });
            });
        }
    }

    /// P18: applies `change` to the lease of an exclusive attempt.
    pub(crate) fn update_lease(&self, key: AttemptKey, change: impl FnOnce(&mut Lease)) {
        if let Some(row) = self.lock().attempts.get(&key) {
            row.lease.send_modify(change);
        }
    }

    /// P29: gives an attempt its secrets. Later answers are ignored, because the log must be masked with the values
    /// that the command got.
    pub(crate) fn give_secrets(&self, key: AttemptKey, answer: Result<SecretValues, String>) {
        if let Some(row) = self.lock().attempts.get(&key).filter(|row| row.secrets.borrow().is_wanted()) {
            row.secrets.send_replace(Secrets::Answered(answer));
        }
    }

    /// P18: after a restart, sets the start time of the leases of all attempts that were taken over. Call just before
    /// the worker's `hello` event reports these attempts.
    pub(crate) fn request_leases(&self, now: BootTime) {
        for row in self.lock().attempts.values() {
            row.lease.send_modify(|lease| lease.request(now));
        }
    }
}

/// Queries for other tasks.
impl Attempts {
    /// Whether the attempt is in the table and has finished.
    pub(crate) fn is_finished(&self, key: AttemptKey) -> bool {
        self.lock().attempts.get(&key).is_some_and(Row::is_finished)
    }

    /// How many attempts have not finished.
    pub(crate) fn unfinished(&self) -> usize {
        self.lock().attempts.values().filter(|row| !row.is_finished()).count()
    }

    /// Whether any attempt other than `claim` is still unfinished.
    pub(crate) fn others_run(&self, claim: &AttemptId) -> bool {
        self.lock().attempts.values().any(|row| !row.is_finished() && row.record.claim != *claim)
    }

    /// How many attempts there are, including those that finished and whose output may still be sent.
    pub(crate) fn count(&self) -> usize {
        self.lock().attempts.len()
    }

    /// How many attempts wait for this parent's files.
    pub(crate) fn waiting_for(&self, parent: AttemptKey) -> usize {
        self.lock().attempts.values().filter(|row| row.waits_for == Some(parent)).count()
    }

    /// The current state of every attempt, as it is reported to the coordinator (P7, P9, P10).
    pub(crate) fn records(&self) -> Vec<AttemptRecord> {
        self.lock().attempts.values().map(|row| row.record.clone()).collect()
    }

    /// P15: the attempts whose commands are blocked until the coordinator has stored more of their output.
    pub(crate) fn waiting_for_space(&self) -> Vec<AttemptId> {
        let waiting = |row: &&Row| row.progress.borrow().waiting;
        self.lock().attempts.values().filter(waiting).map(|row| row.record.claim.clone()).collect()
    }

    /// P29: the attempts that lack their secrets.
    pub(crate) fn waiting_for_secrets(&self) -> Vec<AttemptId> {
        let waiting = |row: &&Row| row.secrets.borrow().is_wanted();
        self.lock().attempts.values().filter(waiting).map(|row| row.record.claim.clone()).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        // The table stays consistent even if another task panics while holding the lock, because every change is a
        // single assignment.
        self.table.lock()
    }
}

/// The parent attempt from whose files a job starts, if there is one.
fn parent_of(base: &Base) -> Option<AttemptKey> {
    match base {
        Base::Parent { execution, attempt, .. } => Some(AttemptKey::new(*execution, *attempt)),
        Base::Image { .. } => None,
    }
}
