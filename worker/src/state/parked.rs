//! The table of parked containers (P19): which exist, who has the lock of each, and which must go next.

pub(crate) mod spare;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use longshore_engine::clock::now_ms;
use longshore_protocol::event::AttemptId;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio::time::Instant;

use self::spare::Spares;
use crate::disk::log::{Durable, RecordLog};
use crate::disk::records::{AttemptKey, Entry, ParkedContainer};
use crate::metrics::PARKED;

/// Whether a parked container can still be taken.
#[derive(Debug)]
pub(crate) enum ParkedState {
    /// A child can take it.
    Parked(Box<ParkedContainer>),
    /// A child took it, or it was removed.
    Gone {
        /// Why no child could continue in it, if there was such a reason: for the child's log.
        because: Option<String>,
    },
}

/// Whoever holds this lock may clean, commit, take or remove the container.
pub(crate) type ParkedLock = OwnedMutexGuard<ParkedState>;

/// One row of the table.
#[derive(Debug)]
pub(crate) struct Row {
    claim: AttemptId,
    since: Instant,
    state: Arc<tokio::sync::Mutex<ParkedState>>,
}

impl Row {
    /// Waits until nobody else works with the container.
    pub(crate) async fn lock(&self) -> ParkedLock {
        Arc::clone(&self.state).lock_owned().await
    }
}

#[derive(Default)]
struct Table {
    containers: BTreeMap<AttemptKey, Arc<Row>>,
    /// Those that were chosen to go. Each is chosen once.
    leaving: Vec<AttemptKey>,
}

/// All parked containers.
pub(crate) struct ParkedContainers {
    /// Containers that wait for a sibling. The coordinator does not know them.
    pub(crate) spares: Spares,
    log: RecordLog,
    table: Mutex<Table>,
    /// Wakes when the table gets a row or loses one.
    changed: Notify,
}

impl ParkedContainers {
    pub(crate) fn new(log: RecordLog) -> Self {
        Self { spares: Spares::default(), log, table: Mutex::default(), changed: Notify::new() }
    }

    /// Parks a container; the caller writes the record. Nobody can take it before the returned lock is dropped.
    pub(crate) fn park(&self, parked: ParkedContainer) -> ParkedLock {
        let claim = parked.claim.clone();
        let now = Instant::now();
        let age = Duration::from_millis(now_ms().saturating_sub(parked.since_ms));
        let state = Arc::new(tokio::sync::Mutex::new(ParkedState::Parked(Box::new(parked))));
        let lock = Arc::clone(&state).try_lock_owned().expect("INVARIANT: nobody else has it yet");
        let key = AttemptKey::of(&claim);
        let row = Row { claim, since: now.checked_sub(age).unwrap_or(now), state };
        self.lock().containers.insert(key, Arc::new(row));
        self.report_change();
        lock
    }

    /// P7: the attempts whose containers are parked.
    pub(crate) fn claims(&self) -> Vec<AttemptId> {
        self.lock().containers.values().map(|row| row.claim.clone()).collect()
    }

    /// Whether an attempt's container is parked: then the attempt ran here.
    pub(crate) fn has(&self, key: AttemptKey) -> bool {
        self.lock().containers.contains_key(&key)
    }

    /// The parked container of an attempt.
    pub(crate) fn get(&self, key: AttemptKey) -> Option<Arc<Row>> {
        self.lock().containers.get(&key).cloned()
    }

    /// All of them, including those that were chosen to go.
    pub(crate) fn all(&self) -> Vec<Arc<Row>> {
        self.lock().containers.values().cloned().collect()
    }

    /// Removes a container from the table.
    pub(crate) fn forget(&self, key: AttemptKey) {
        let mut table = self.lock();
        table.containers.remove(&key);
        table.leaving.retain(|leaving| *leaving != key);
        drop(table);
        self.report_change();
    }

    /// Chooses the oldest container if there are more than `max`.
    pub(crate) fn choose_surplus(&self, max: usize) -> Option<Arc<Row>> {
        self.choose(|staying| staying.len() > max)
    }

    /// Chooses the oldest container if it has been parked for `time`.
    pub(crate) fn choose_expired(&self, time: Duration) -> Option<Arc<Row>> {
        self.choose(|staying| staying.first().is_some_and(|oldest| oldest.since.elapsed() >= time))
    }

    fn choose(&self, must_go: impl Fn(&[&Arc<Row>]) -> bool) -> Option<Arc<Row>> {
        let mut table = self.lock();
        let Table { containers, leaving } = &*table;
        let mut staying: Vec<_> =
            containers.iter().filter(|(key, _)| !leaving.contains(key)).map(|(_, row)| row).collect();
        staying.sort_by_key(|row| row.since);
        let chosen = must_go(&staying).then(|| Arc::clone(staying[0]))?;
        table.leaving.push(AttemptKey::of(&chosen.claim));
        Some(chosen)
    }

    /// When the oldest container was parked, of those that were not chosen to go.
    pub(crate) fn oldest_since(&self) -> Option<Instant> {
        let table = self.lock();
        let staying = table.containers.iter().filter(|(key, _)| !table.leaving.contains(key));
        staying.map(|(_, row)| row.since).min()
    }

    /// Waits for the next change of the table from now on.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// P19: records that a commit begins.
    pub(crate) async fn begin_commit(&self, claim: AttemptId) -> io::Result<()> {
        self.log.append(Entry::Committing { claim }, Durable::Process).await
    }

    /// Appends an entry that a restart should know, but can do without.
    pub(crate) async fn append(&self, entry: Entry) {
        if let Err(error) = self.log.append(entry, Durable::Process).await {
            tracing::error!(%error, "cannot write the record of a parked container");
        }
    }

    fn report_change(&self) {
        metrics::gauge!(PARKED).set(self.lock().containers.len() as f64);
        self.changed.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::records::tests::parked_of;

    fn table() -> (tempfile::TempDir, ParkedContainers) {
        let dir = tempfile::tempdir().unwrap();
        let log = crate::disk::Disk::open(dir.path()).unwrap().open_records().unwrap();
        (dir, ParkedContainers::new(log))
    }

    fn attempt_id_of(chosen: Option<Arc<Row>>) -> Option<AttemptId> {
        chosen.map(|row| row.claim.clone())
    }

    #[tokio::test(start_paused = true)]
    async fn the_oldest_goes_first_and_each_is_chosen_once() {
        let (_dir, table) = table();
        let parked = ["b", "a", "c"].map(|step| ParkedContainer { since_ms: now_ms(), ..parked_of(step) });
        for container in &parked {
            drop(table.park(container.clone()));
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!(attempt_id_of(table.choose_surplus(3)), None);
        assert_eq!(attempt_id_of(table.choose_surplus(1)), Some(parked[0].claim.clone()));
        assert_eq!(attempt_id_of(table.choose_surplus(1)), Some(parked[1].claim.clone()));
        assert_eq!(attempt_id_of(table.choose_surplus(1)), None);
        assert_eq!(attempt_id_of(table.choose_expired(Duration::from_secs(2))), None);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(attempt_id_of(table.choose_expired(Duration::from_secs(2))), Some(parked[2].claim.clone()));
        assert_eq!(table.claims().len(), 3, "a chosen container stays in the table until it is removed");
    }

    #[tokio::test]
    async fn p19_nobody_gets_a_container_while_its_lock_is_held() {
        let (_dir, table) = table();
        let container = parked_of("a");
        let cleaning = table.park(container.clone());
        let row = table.get(AttemptKey::of(&container.claim)).unwrap();
        assert!(row.state.try_lock().is_err());
        drop(cleaning);
        assert!(matches!(&*row.lock().await, ParkedState::Parked(_)));
    }
}
