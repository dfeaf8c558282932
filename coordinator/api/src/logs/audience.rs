//! The followers of one log share their reads of the store, so a crowd costs it no more than one does.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use longshore_driver::feed::Partial;
use longshore_protocol::process::watch;
use longshore_protocol::{Attempt, ExecutionId, RunId};
use longshore_storage::logs::reader::Position;
use longshore_storage::store::log_rows::Selection;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

/// More followers than this get new lines together, once in this time: a write to each socket for each line would take
/// the writer's processor.
const FEW: usize = 8;
const CROWD_INTERVAL: Duration = Duration::from_millis(200);

/// A read at a log's end takes a millisecond. Nobody waits long for one that hangs in a bucket, or whose client has stalled.
const OTHERS_READ_MAX: Duration = Duration::from_millis(100);

/// The followers at a log's end need two: the new lines, and the empty page after them.
const PAGES_CACHED: usize = 4;

/// What one read found after a position.
#[derive(Clone)]
pub(super) struct Page<T> {
    pub(super) items: Vec<(Position, T)>,
    /// Nothing can follow an empty page.
    pub(super) is_complete: bool,
    /// They follow an empty page.
    pub(super) partials: Vec<Partial>,
}

/// `None` while it is being read, and if that has failed.
type Shared<T> = Option<Arc<Page<T>>>;

struct Read<T> {
    after: Position,
    began: Instant,
    page: watch::Receiver<Shared<T>>,
}

impl<T> Read<T> {
    fn has_lines(&self) -> bool {
        self.page.borrow().as_ref().is_some_and(|page| !page.items.is_empty())
    }
}

/// Those who follow the same logs in the same form.
pub(super) struct Audience<T> {
    since: Instant,
    /// Newest first.
    reads: Mutex<VecDeque<Read<T>>>,
}

impl<T> Audience<T> {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { since: Instant::now(), reads: Mutex::default() })
    }

    /// The page after a position, by `read` unless another follower has read it. Lines never change, but an empty page
    /// counts only if its read began after `woken`: the follower will not hear of earlier changes again.
    pub(super) async fn page<E>(
        self: &Arc<Self>,
        after: Position,
        woken: Instant,
        read: impl Future<Output = Result<Page<T>, E>>,
    ) -> Result<Arc<Page<T>>, E> {
        if Arc::strong_count(self) == 1 {
            return read.await.map(Arc::new);
        }
        match self.join_or_begin(after, woken) {
            Ok(mut of_other) => {
                let shared = async { of_other.wait_for(Option::is_some).await.ok()?.clone() };
                match timeout(OTHERS_READ_MAX, shared).await {
                    Ok(Some(page)) => Ok(page),
                    Ok(None) | Err(_) => read.await.map(Arc::new),
                }
            }
            Err(for_others) => {
                let page = Arc::new(read.await?);
                for_others.send_replace(Some(Arc::clone(&page)));
                Ok(page)
            }
        }
    }

    /// Another follower's read that will do, else a new one that the caller must make.
    fn join_or_begin(
        &self,
        after: Position,
        woken: Instant,
    ) -> Result<watch::Receiver<Shared<T>>, watch::Sender<Shared<T>>> {
        let mut reads = self.reads.lock();
        if let Some(read) = reads.iter().find(|read| read.after == after && (read.began > woken || read.has_lines())) {
            return Ok(read.page.clone());
        }
        let (sender, page) = watch::channel(None);
        reads.truncate(PAGES_CACHED - 1);
        reads.push_front(Read { after, began: Instant::now(), page });
        Err(sender)
    }

    /// Call after a change. In a crowd it waits for the next turn. Returns the `woken` for [`page`](Self::page).
    pub(super) async fn turn(self: &Arc<Self>) -> Instant {
        let now = Instant::now();
        if Arc::strong_count(self) <= FEW {
            return now;
        }
        let passed = (now - self.since).as_nanos() % CROWD_INTERVAL.as_nanos();
        let turn = now + CROWD_INTERVAL.saturating_sub(Duration::from_nanos_u128(passed));
        sleep_until(turn).await;
        turn
    }
}

/// The logs, and whether their unfinished lines are wanted.
type Key = (RunId, Option<ExecutionId>, Option<Attempt>, bool);

/// All audiences of one form.
pub(crate) struct Audiences<T>(Mutex<BTreeMap<Key, Weak<Audience<T>>>>);

impl<T> Default for Audiences<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> Audiences<T> {
    pub(super) fn join(&self, logs: &Selection, with_partials: bool) -> Arc<Audience<T>> {
        let mut all = self.0.lock();
        all.retain(|_, audience| audience.strong_count() > 0);
        let known = all.entry((logs.run, logs.execution, logs.attempt, with_partials)).or_default();
        let audience = known.upgrade().unwrap_or_else(Audience::new);
        *known = Arc::downgrade(&audience);
        audience
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines that a follower gets, if a read of its own would find `found`.
    async fn lines(audience: &Arc<Audience<u8>>, change: u64, woken: Instant, found: &[u8]) -> Vec<u8> {
        let items = found.iter().map(|line| (Position::default(), *line)).collect();
        let read = async { Ok::<_, ()>(Page { items, is_complete: false, partials: Vec::new() }) };
        let page = audience.page(Position { change, lines: 0 }, woken, read).await.expect("it cannot fail");
        page.items.iter().map(|(_, line)| *line).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn lines_are_read_once_and_an_empty_page_never_hides_a_later_change() {
        let one = Audience::new();
        let woken = Instant::now();
        let other = Arc::clone(&one);
        tokio::time::advance(Duration::from_millis(1)).await;
        assert_eq!(lines(&one, 1, woken, &[1]).await, [1]);
        assert_eq!(lines(&other, 1, Instant::now(), &[9]).await, [1]);
        assert!(lines(&one, 2, woken, &[]).await.is_empty());
        assert!(lines(&other, 2, woken, &[9]).await.is_empty());
        assert_eq!(lines(&other, 2, Instant::now(), &[2]).await, [2]);
    }
}
