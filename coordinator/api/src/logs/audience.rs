//! Clients that follow the same log share their reads, so many followers load the store no more than one follower does.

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

/// With more than `FEW` followers, new lines are sent in batches, once per `CROWD_INTERVAL`. Writing every line to
/// every socket would take CPU time from the task that schedules steps and writes the database.
const FEW: usize = 8;
const CROWD_INTERVAL: Duration = Duration::from_millis(200);

/// How long a follower waits for another follower's read, which normally takes a millisecond. That read may hang in
/// object storage, or its client may have stalled.
const OTHERS_READ_MAX: Duration = Duration::from_millis(100);

/// How many recently read pages are cached. Followers at the end of a log need two cached pages: the new lines, and the
/// empty page after them.
const PAGES_CACHED: usize = 4;

/// The result of one read of a log: the items that follow a given position.
#[derive(Clone)]
pub(super) struct Page<T> {
    pub(super) items: Vec<(Position, T)>,
    /// Whether the log is complete, so that an empty page marks its end.
    pub(super) is_complete: bool,
    /// The log lines that have no line break yet. They are sent to the client only if the page has no complete lines.
    pub(super) partials: Vec<Partial>,
}

/// The result of a shared read. It is `None` while the read is in progress, and after a failure.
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

/// The clients that follow the same logs in the same format.
pub(super) struct Audience<T> {
    since: Instant,
    /// The most recent reads, newest first.
    reads: Mutex<VecDeque<Read<T>>>,
}

impl<T> Audience<T> {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { since: Instant::now(), reads: Mutex::default() })
    }

    /// Returns the page of the log that follows a position. Calls `read` only if the page cannot be reused from another
    /// follower. A page with lines can always be reused. An empty page is reused only if it was read after `woken`, the
    /// time when this follower was last notified. An older empty page could lack the lines that caused the
    /// notification.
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

    /// Returns `Ok` with another follower's reusable read, or `Err` with a new read that the caller must perform.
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

    /// Waits until the next batch of lines is due, if the log has many followers. Call this after the log has changed.
    /// Returns the `woken` argument for [`page`](Self::page).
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

/// Identifies an [`Audience`] by the logs that it follows, and by whether it wants unfinished lines.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct AudienceKey {
    run: RunId,
    execution: Option<ExecutionId>,
    attempt: Option<Attempt>,
    with_partials: bool,
}

/// All groups of log followers that use one response format.
pub(crate) struct Audiences<T>(Mutex<BTreeMap<AudienceKey, Weak<Audience<T>>>>);

impl<T> Default for Audiences<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> Audiences<T> {
    pub(super) fn join(&self, logs: &Selection, with_partials: bool) -> Arc<Audience<T>> {
        let mut all = self.0.lock();
        all.retain(|_, audience| audience.strong_count() > 0);
        let key = AudienceKey { run: logs.run, execution: logs.execution, attempt: logs.attempt, with_partials };
        let known = all.entry(key).or_default();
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
