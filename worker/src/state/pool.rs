//! The containers that wait after their step: for a child (P19), for a sibling, or for a debug session (P31). Those that
//! were started in advance for sandboxes wait here too.
//!
//! A task holds a container's lock while it prepares, commits or takes the container. Only the containers that wait for
//! a child (parked containers) are recorded on disk. The others are removed after a restart of the worker.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use longshore_engine::clock::now_ms;
use longshore_engine::{ContainerName, Image};
use longshore_protocol::event::AttemptId;
use longshore_protocol::reuse::ContainerUse;
use parking_lot::Mutex;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio::time::Instant;

use super::fork::{Fork, Scope};
use super::losses::Losses;
use crate::disk::log::{Durable, RecordLog};
use crate::disk::records::{AttemptKey, Entry, ParkedContainer};
use crate::metrics::PARKED;
use crate::policy::{Kind, Limit};

/// A container that can be reset, so that another step can use it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Spare {
    /// The steps whose files the container has after a reset.
    pub(crate) fork: Fork,
    /// Whether a snapshot has taken the container's files. `fork` then names the children of that snapshot, but the
    /// container does not have their files yet.
    pub(crate) is_sealed: bool,
    /// The steps for one of which the container was created.
    pub(crate) first: Fork,
    pub(crate) container: ContainerName,
}

impl Spare {
    /// How likely the container can serve a step: 0 is best. `None` if it must not.
    fn rank_for(&self, fork: &Fork) -> Option<usize> {
        let is_kin = self.fork.kin == fork.kin && kind_for(fork) == Kind::Spare;
        [self.fork == *fork, self.first == *fork, is_kin].into_iter().position(|is_so| is_so)
    }

    /// The steps without which the container is of no use. That of a row's later step goes on with the next row.
    fn serves(&self) -> &Fork {
        if self.fork.kin.of_rows { &self.first } else { &self.fork }
    }
}

pub(crate) fn kind_for(fork: &Fork) -> Kind {
    match fork.kin.scope {
        Scope::Run(_) => Kind::Spare,
        Scope::Unused { .. } => Kind::Unused,
    }
}

/// Whether a container can be reused by the next step with the same parent.
#[derive(Clone, Debug)]
pub(crate) enum Next {
    /// The container can be reset to the parent step's files and reused.
    Reset(Box<Spare>),
    /// The container cannot be reused, for this reason. The next step in this group of siblings needs a new container.
    Lost(Box<Fork>, ContainerUse),
}

impl Next {
    /// Marks the container as one that will not be reset. If it was marked before, the first reason is kept.
    pub(crate) fn lost(self, why: ContainerUse) -> (Fork, ContainerUse) {
        match self {
            Self::Reset(spare) => (spare.fork, why),
            Self::Lost(fork, first) => (*fork, first),
        }
    }
}

/// A container in the pool.
#[derive(Debug)]
pub(crate) enum Waiting {
    Parked(Box<ParkedContainer>),
    Spare(Box<Spare>),
    /// The container of this failed attempt.
    Retired(AttemptKey, ContainerName),
    /// A step took the container, or the container was removed.
    Gone {
        /// The reason, if any, why no child could continue in the container. It is written to the child's log.
        because: Option<String>,
    },
}

/// What a container is waiting for. Unlike [`Waiting`], this can be read without its lock.
#[derive(Debug, PartialEq)]
pub(crate) enum WaitsFor {
    ChildOf(AttemptId),
    Sibling(Box<Spare>),
    SessionOn(AttemptKey),
}

impl WaitsFor {
    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::ChildOf(_) => Kind::Parked,
            Self::Sibling(spare) => kind_for(&spare.fork),
            Self::SessionOn(_) => Kind::Retired,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Row {
    waits_for: WaitsFor,
    since: Instant,
    container: Arc<tokio::sync::Mutex<Waiting>>,
}

/// A locked entry of the container pool. No other task can work with its container.
#[derive(Debug)]
pub(crate) struct Locked {
    pub(crate) row: Arc<Row>,
    pub(crate) container: OwnedMutexGuard<Waiting>,
}

impl Row {
    pub(crate) async fn lock(self: Arc<Self>) -> Locked {
        Locked { container: Arc::clone(&self.container).lock_owned().await, row: self }
    }

    pub(crate) fn kind(&self) -> Kind {
        self.waits_for.kind()
    }

    fn spare(&self) -> Option<&Spare> {
        if let WaitsFor::Sibling(spare) = &self.waits_for { Some(spare) } else { None }
    }
}

impl Locked {
    /// Takes the container out of its pool entry. The next task that locks the entry finds `Waiting::Gone`.
    pub(crate) fn take(&mut self) -> Waiting {
        std::mem::replace(&mut self.container, Waiting::Gone { because: None })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Stays,
    /// The container is no longer needed, so it expires immediately.
    Unneeded,
    /// The container was chosen for eviction. No container is chosen twice.
    Leaves,
}

pub(crate) struct Pool {
    log: RecordLog,
    /// The waiting containers, oldest first.
    rows: Mutex<Vec<(Arc<Row>, Standing)>>,
    changed: Notify,
    /// The reasons why containers could not be kept for a sibling.
    pub(crate) losses: Losses,
}

impl Pool {
    pub(crate) fn new(log: RecordLog) -> Self {
        Self { log, rows: Mutex::default(), changed: Notify::new(), losses: Losses::default() }
    }

    /// Adds a container to the pool. Nobody can take it until the returned lock is dropped. If the container is kept
    /// for a child step, the caller must record it on disk.
    pub(crate) fn add(&self, container: Waiting) -> Locked {
        self.change(|rows| Self::insert(rows, container))
    }

    fn insert(rows: &mut Vec<(Arc<Row>, Standing)>, container: Waiting) -> Locked {
        let (waits_for, age_ms) = match &container {
            Waiting::Parked(parked) => {
                (WaitsFor::ChildOf(parked.claim.clone()), now_ms().saturating_sub(parked.since_ms))
            }
            Waiting::Spare(spare) => (WaitsFor::Sibling(spare.clone()), 0),
            Waiting::Retired(attempt, _) => (WaitsFor::SessionOn(*attempt), 0),
            Waiting::Gone { .. } => unreachable!("only a row's lock makes a container gone"),
        };
        let now = Instant::now();
        let since = now.checked_sub(Duration::from_millis(age_ms)).unwrap_or(now);
        let row = Arc::new(Row { waits_for, since, container: Arc::new(container.into()) });
        let container = Arc::clone(&row.container).try_lock_owned().expect("INVARIANT: nobody else has it yet");
        let place = rows.partition_point(|(other, _)| other.since <= since);
        rows.insert(place, (Arc::clone(&row), Standing::Stays));
        Locked { row, container }
    }

    /// Marks a container as leaving the pool, so that no step waits for it and no eviction chooses it.
    pub(crate) fn withdraw(&self, row: &Arc<Row>) {
        self.choose(|other, _| Arc::ptr_eq(other, row));
    }

    /// Removes the pool entry of a container that is gone.
    pub(crate) fn forget(&self, row: &Arc<Row>) {
        self.change(|rows| rows.retain(|(other, _)| !Arc::ptr_eq(other, row)));
    }

    /// All pool entries, including those that were chosen for eviction.
    pub(crate) fn all(&self) -> Vec<Arc<Row>> {
        self.rows.lock().iter().map(|(row, _)| Arc::clone(row)).collect()
    }

    /// The number of containers of a kind, including those that were chosen for eviction.
    pub(crate) fn len(&self, kind: Kind) -> usize {
        self.rows.lock().iter().filter(|(row, _)| row.kind() == kind).count()
    }

    /// P7: the finished attempts whose containers are kept for a child step.
    pub(crate) fn parked_claims(&self) -> Vec<AttemptId> {
        let claim =
            |row: Arc<Row>| if let WaitsFor::ChildOf(claim) = &row.waits_for { Some(claim.clone()) } else { None };
        self.all().into_iter().filter_map(claim).collect()
    }

    /// Finds the container that a finished attempt has left for its child step.
    pub(crate) fn parked(&self, attempt: AttemptKey) -> Option<Arc<Row>> {
        self.find(|waits_for| matches!(waits_for, WaitsFor::ChildOf(claim) if AttemptKey::of(claim) == attempt))
    }

    /// The container that was kept for debugging a failed attempt.
    pub(crate) fn retired(&self, attempt: AttemptKey) -> Option<Arc<Row>> {
        self.find(|waits_for| *waits_for == WaitsFor::SessionOn(attempt))
    }

    /// Takes an idle container that this group of sibling steps can reuse. The newest of the best is chosen, so that
    /// surplus containers stay idle and expire. If none is ready but one is being reset, this waits for the reset. This method
    /// is cancel-safe.
    pub(crate) async fn take_spare(&self, fork: &Fork) -> Option<Spare> {
        loop {
            let rank = |row: &Arc<Row>| row.spare()?.rank_for(fork);
            let spares = self.staying(kind_for(fork));
            let best = spares.iter().filter_map(rank).min();
            let fitting = spares.into_iter().rev().filter(|row| best.is_some() && rank(row) == best);
            let locks: Vec<_> = fitting.map(|row| Box::pin(row.lock())).collect();
            if locks.is_empty() {
                return None;
            }
            let (mut locked, ..) = select_all(locks).await;
            // Check that the container is still available. The container may have been chosen for eviction during its
            // reset.
            let stays = self.staying(kind_for(fork)).iter().any(|row| Arc::ptr_eq(row, &locked.row));
            if stays {
                self.forget(&locked.row);
                if let Waiting::Spare(spare) = locked.take() {
                    return Some(*spare);
                }
            }
        }
    }

    /// Like [`add`](Self::add), unless the pool has `most` spares with these files and settings.
    pub(crate) fn add_spare_below(&self, spare: Spare, most: usize) -> Option<Locked> {
        self.change(|rows| {
            let staying = rows.iter().filter(|(_, standing)| *standing == Standing::Stays);
            let count = staying.filter(|(row, _)| row.spare().is_some_and(|it| it.fork == spare.fork)).count();
            (count < most).then(|| Self::insert(rows, Waiting::Spare(Box::new(spare))))
        })
    }

    /// Whether a spare container was created from this image. The Engine keeps the image of a running container.
    pub(crate) fn has_spare_on(&self, image: &Image) -> bool {
        let is_on = |Spare { first, .. }: &Spare| first.snapshot.0 == image.id.0 && first.kin.image == Some(image.hash);
        self.staying(Kind::Spare).iter().any(|row| row.spare().is_some_and(is_on))
    }

    /// Removes the idle containers of the groups of sibling steps that `is_unneeded` selects, and waits until they are
    /// gone. The removals continue if the future is dropped.
    pub(crate) async fn discard_spares(&self, is_unneeded: impl Fn(&Fork) -> bool) {
        let rows =
            self.give_up(|waits_for| matches!(waits_for, WaitsFor::Sibling(spare) if is_unneeded(spare.serves())));
        loop {
            // Subscribe before checking, so that no change after the check is missed.
            let changed = self.changed();
            if rows.is_empty() || !self.all().iter().any(|row| rows.iter().any(|other| Arc::ptr_eq(row, other))) {
                return;
            }
            changed.await;
        }
    }

    /// Makes the containers that `is_unneeded` selects expire at once, and returns their pool entries.
    pub(crate) fn give_up(&self, is_unneeded: impl Fn(&WaitsFor) -> bool) -> Vec<Arc<Row>> {
        let mut found = Vec::new();
        for (row, standing) in self.rows.lock().iter_mut().filter(|(row, _)| is_unneeded(&row.waits_for)) {
            if *standing == Standing::Stays {
                *standing = Standing::Unneeded;
            }
            found.push(Arc::clone(row));
        }
        if !found.is_empty() {
            self.changed.notify_waiters();
        }
        found
    }

    /// Chooses the oldest container of a kind for eviction, if there are too many.
    pub(crate) fn choose_surplus(&self, kind: Kind, limit: Limit) -> Option<Arc<Row>> {
        let staying = self.staying(kind);
        let oldest = staying.first().filter(|_| staying.len() > limit.count)?;
        self.choose(|row, standing| standing == Standing::Stays && Arc::ptr_eq(row, oldest))
    }

    /// Chooses for eviction a container that has waited for too long, or that nobody needs.
    pub(crate) fn choose_expired(&self, limit: impl Fn(Kind) -> Limit) -> Option<Arc<Row>> {
        self.choose(|row, standing| match standing {
            Standing::Stays => limit(row.kind()).time.is_some_and(|time| row.since.elapsed() >= time),
            Standing::Unneeded => true,
            Standing::Leaves => false,
        })
    }

    /// When the next container expires.
    pub(crate) fn next_expiry(&self, limit: impl Fn(Kind) -> Limit) -> Option<Instant> {
        let rows = self.rows.lock();
        let staying = rows.iter().filter(|(_, standing)| *standing == Standing::Stays);
        staying.filter_map(|(row, _)| row.since.checked_add(limit(row.kind()).time?)).min()
    }

    /// Whether enough containers of a kind have arrived within `time` to reach the limit.
    pub(crate) fn filled_within(&self, kind: Kind, limit: Limit, time: Duration) -> bool {
        self.staying(kind).iter().filter(|row| row.since.elapsed() < time).count() >= limit.count.max(1)
    }

    /// Waits for the next change from now on.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// P19: records on disk that the worker is about to commit a container that it kept for a child step.
    pub(crate) async fn begin_commit(&self, claim: AttemptId) -> io::Result<()> {
        self.log.append(Entry::Committing { claim }, Durable::Process).await
    }

    /// Appends an entry that is useful after a restart, but not essential.
    pub(crate) async fn append(&self, entry: Entry) {
        if let Err(error) = self.log.append(entry, Durable::Process).await {
            tracing::error!(%error, "cannot write the record of a parked container");
        }
    }

    fn find(&self, is_wanted: impl Fn(&WaitsFor) -> bool) -> Option<Arc<Row>> {
        self.rows.lock().iter().find(|(row, _)| is_wanted(&row.waits_for)).map(|(row, _)| Arc::clone(row))
    }

    fn staying(&self, kind: Kind) -> Vec<Arc<Row>> {
        let rows = self.rows.lock();
        let staying = rows.iter().filter(|(row, standing)| *standing == Standing::Stays && row.kind() == kind);
        staying.map(|(row, _)| Arc::clone(row)).collect()
    }

    fn choose(&self, must_go: impl Fn(&Arc<Row>, Standing) -> bool) -> Option<Arc<Row>> {
        let mut rows = self.rows.lock();
        let (row, standing) = rows.iter_mut().find(|(row, standing)| must_go(row, *standing))?;
        *standing = Standing::Leaves;
        Some(Arc::clone(row))
    }

    fn change<T>(&self, change: impl FnOnce(&mut Vec<(Arc<Row>, Standing)>) -> T) -> T {
        let mut rows = self.rows.lock();
        let result = change(&mut rows);
        metrics::gauge!(PARKED).set(rows.iter().filter(|(row, _)| row.kind() == Kind::Parked).count() as f64);
        drop(rows);
        self.changed.notify_waiters();
        result
    }
}

#[cfg(test)]
mod tests {
    use longshore_protocol::{RunId, SnapshotId};

    use super::*;
    use crate::disk::records::tests::parked_of;
    use crate::state::fork::Kin;

    fn pool() -> (tempfile::TempDir, Pool) {
        let dir = tempfile::tempdir().unwrap();
        let log = crate::disk::Disk::open(dir.path()).unwrap().open_records().unwrap();
        (dir, Pool::new(log))
    }

    fn parked(step: &str) -> Waiting {
        Waiting::Parked(Box::new(ParkedContainer { since_ms: now_ms(), ..parked_of(step) }))
    }

    fn spare(step: &str) -> Spare {
        let ParkedContainer { claim, made_with, .. } = parked_of("parent");
        let kin = Kin { scope: Scope::Run(RunId::new()), image: None, made_with, of_rows: false };
        let fork = Fork { parent: Some(AttemptKey::of(&claim)), snapshot: SnapshotId("s".to_owned()), user: None, kin };
        Spare { first: fork.clone(), fork, is_sealed: false, container: parked_of(step).container }
    }

    #[tokio::test(start_paused = true)]
    async fn the_oldest_of_a_kind_goes_first_and_each_is_chosen_once() {
        let (_dir, pool) = pool();
        drop(pool.add(Waiting::Spare(Box::new(spare("other")))));
        let mut rows = Vec::new();
        for step in ["b", "a", "c"] {
            rows.push(pool.add(parked(step)).row);
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        let place =
            |chosen: Option<Arc<Row>>| chosen.map(|chosen| rows.iter().position(|row| Arc::ptr_eq(row, &chosen)));
        let surplus = |count| place(pool.choose_surplus(Kind::Parked, Limit { count, time: None }));
        assert_eq!([3, 1, 1, 1].map(surplus), [None, Some(Some(0)), Some(Some(1)), None]);
        let limit = |kind| Limit { count: 9, time: (kind == Kind::Parked).then_some(Duration::from_secs(2)) };
        assert_eq!(place(pool.choose_expired(limit)), None);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(place(pool.choose_expired(limit)), Some(Some(2)));
        assert_eq!(pool.parked_claims().len(), 3, "a chosen container stays in the pool until it is removed");
    }

    #[tokio::test]
    async fn p19_nobody_gets_a_container_while_its_lock_is_held() {
        let (_dir, pool) = pool();
        let container = parked_of("a");
        let cleaning = pool.add(Waiting::Parked(Box::new(container.clone())));
        let row = pool.parked(AttemptKey::of(&container.claim)).unwrap();
        assert!(row.container.try_lock().is_err());
        drop(cleaning);
        assert!(matches!(*row.lock().await.container, Waiting::Parked(_)));
    }

    #[tokio::test]
    async fn a_sibling_takes_a_ready_container_before_one_that_is_being_reset_and_none_that_must_go() {
        let (_dir, pool) = pool();
        let ready = spare("a");
        let resetting = Spare { container: parked_of("b").container, ..ready.clone() };
        drop(pool.add(Waiting::Spare(Box::new(ready.clone()))));
        let reset = pool.add(Waiting::Spare(Box::new(resetting)));
        assert_eq!(pool.take_spare(&ready.fork).await.unwrap().container, ready.container);
        let (taken, ()) = tokio::join!(biased; pool.take_spare(&ready.fork), async {
            pool.give_up(|_| true);
            drop(reset);
        });
        assert!(taken.is_none());
    }
}
