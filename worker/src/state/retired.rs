//! The stopped containers of failed steps, which are kept for debug sessions (P31). No record names them, so the next
//! incarnation sweeps them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use longshore_engine::ContainerName;
use longshore_protocol::process::watch;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::Instant;

use crate::disk::records::AttemptKey;

/// So many are kept. Each takes the disk that its steps have filled, and no memory.
const KEPT_MAX: usize = 16;

/// Whoever stops, commits or removes the container holds this lock. `None` once it is removed.
pub(crate) type RetiredContainer = Arc<Mutex<Option<ContainerName>>>;

struct Row {
    attempt: AttemptKey,
    since: Instant,
    container: RetiredContainer,
}

/// Oldest first.
#[derive(Default)]
pub(crate) struct RetiredContainers(watch::Sender<VecDeque<Row>>);

impl RetiredContainers {
    /// Returns the new one, locked, and the oldest if that must make room.
    pub(crate) fn add(
        &self,
        attempt: AttemptKey,
        name: ContainerName,
    ) -> (OwnedMutexGuard<Option<ContainerName>>, Option<RetiredContainer>) {
        let container = Arc::new(Mutex::new(Some(name)));
        let locked = Arc::clone(&container).try_lock_owned().expect("INVARIANT: nobody else knows it yet");
        let mut surplus = None;
        self.0.send_modify(|rows| {
            rows.push_back(Row { attempt, since: Instant::now(), container });
            surplus = (rows.len() > KEPT_MAX).then(|| rows.pop_front()).flatten();
        });
        (locked, surplus.map(|row| row.container))
    }

    pub(crate) fn get(&self, attempt: AttemptKey) -> Option<RetiredContainer> {
        self.0.borrow().iter().find(|row| row.attempt == attempt).map(|row| Arc::clone(&row.container))
    }

    /// Whether as many as are kept have come within the last minute.
    pub(crate) fn is_flooded(&self) -> bool {
        let rows = self.0.borrow();
        rows.len() == KEPT_MAX && rows[0].since.elapsed() < Duration::from_mins(1)
    }

    /// When the oldest was added. Waits until there is one.
    pub(crate) async fn oldest(&self) -> Instant {
        let mut rows = self.0.subscribe();
        let rows = rows.wait_for(|rows| !rows.is_empty()).await.expect("INVARIANT: `self` is the sender");
        rows[0].since
    }

    /// Takes out those that were added until then.
    pub(crate) fn take_until(&self, then: Instant) -> Vec<RetiredContainer> {
        let mut taken = Vec::new();
        self.0.send_modify(|rows| {
            let count = rows.partition_point(|row| row.since <= then);
            taken.extend(rows.drain(..count).map(|row| row.container));
        });
        taken
    }
}
