//! The table of spare containers: those that a child has left, and that wait for its next sibling.
//!
//! ```text
//! offer ─▶ resetting ─▶ ready ─▶ taken by a sibling
//!              └──────────┴────▶ leaving ─▶ removed
//! ```
//!
//! It is in memory only. A snapshot has the same files, so after a restart the sweep removes these containers.

use std::collections::BTreeMap;

use longshore_engine::ContainerName;
use longshore_protocol::SnapshotId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::chain::Chain;
use crate::disk::records::AttemptKey;
use longshore_protocol::fit::MadeWith;

/// What steps must have in common to use one container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fork {
    /// The snapshot's name is not enough: a cache key may get other files.
    pub(crate) parent: AttemptKey,
    pub(crate) snapshot: SnapshotId,
    pub(crate) made_with: MadeWith,
}

/// A container that can be reset to the files of a fork's parent.
#[derive(Clone, Debug)]
pub(crate) struct Spare {
    pub(crate) fork: Fork,
    pub(crate) container: ContainerName,
    /// As it was before the first sibling.
    pub(crate) chain: Chain,
}

/// Names a row. A container gets a new one after each sibling.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SpareId(u64);

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Resetting,
    Ready,
    Leaving,
}

struct Row {
    spare: Spare,
    state: State,
}

#[derive(Default)]
struct Table {
    /// Oldest first. INVARIANT: each has a task that removes its container and forgets it, unless a sibling takes it.
    rows: BTreeMap<SpareId, Row>,
    last: SpareId,
}

/// All spare containers.
#[derive(Default)]
pub(crate) struct Spares {
    table: Mutex<Table>,
    changed: Notify,
}

impl Spares {
    /// Adds a container that will be reset. If `max` are kept already, the oldest ready one leaves. `None`: no room.
    pub(crate) fn offer(&self, spare: Spare, max: usize) -> Option<SpareId> {
        self.change(|Table { rows, last }| {
            // Those that leave are limited too: the Engine may be slow to remove them.
            if rows.len() >= 2 * max {
                return None;
            }
            if rows.values().filter(|row| row.state != State::Leaving).count() >= max {
                rows.values_mut().find(|row| row.state == State::Ready)?.state = State::Leaving;
            }
            last.0 += 1;
            rows.insert(*last, Row { spare, state: State::Resetting });
            Some(*last)
        })
    }

    /// Lets siblings take a container that was reset. Returns when one did, or when the container must leave.
    pub(crate) async fn keep_ready(&self, id: SpareId) {
        self.change(|table| {
            if let Some(row) = table.rows.get_mut(&id).filter(|row| row.state == State::Resetting) {
                row.state = State::Ready;
            }
        });
        self.until(|table| table.rows.get(&id).is_none_or(|row| row.state == State::Leaving).then_some(())).await;
    }

    /// Takes the newest ready container of a fork, so that surplus ones expire. Waits while there is none but one is being
    /// reset. Nothing is taken if this is dropped.
    pub(crate) async fn take(&self, fork: &Fork) -> Option<Spare> {
        let taken = self.until(|Table { rows, .. }| {
            let newest = |state| rows.iter().rfind(|(_, row)| row.state == state && row.spare.fork == *fork);
            match newest(State::Ready) {
                Some((&id, _)) => Some(rows.remove(&id)),
                None => newest(State::Resetting).is_none().then_some(None),
            }
        });
        let row = taken.await?;
        self.changed.notify_waiters();
        Some(row.spare)
    }

    /// From now on no sibling takes the container. `false` if one did.
    pub(crate) fn withdraw(&self, id: SpareId) -> bool {
        self.change(|table| table.rows.get_mut(&id).map(|row| row.state = State::Leaving).is_some())
    }

    /// Forgets a container that was withdrawn.
    pub(crate) fn forget(&self, id: SpareId) {
        self.change(|table| table.rows.remove(&id));
    }

    /// Has the containers of these forks removed, and waits for that. The removals continue if this is dropped.
    pub(crate) async fn discard(&self, unneeded: impl Fn(&Fork) -> bool) {
        let mut leaving = Vec::new();
        self.change(|table| {
            for (id, row) in table.rows.iter_mut().filter(|(_, row)| unneeded(&row.spare.fork)) {
                row.state = State::Leaving;
                leaving.push(*id);
            }
        });
        self.until(|table| leaving.iter().all(|id| !table.rows.contains_key(id)).then_some(())).await;
    }

    fn change<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let result = change(&mut self.table.lock());
        self.changed.notify_waiters();
        result
    }

    async fn until<T>(&self, look: impl Fn(&mut Table) -> Option<T>) -> T {
        loop {
            // Created first, so that no change after the look is missed.
            let changed = self.changed.notified();
            if let Some(found) = look(&mut self.table.lock()) {
                return found;
            }
            changed.await;
        }
    }
}
