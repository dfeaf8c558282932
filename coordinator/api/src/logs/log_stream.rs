//! Streams logs until they are complete, either line by line or as parts (batches of lines in their stored form).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use longshore_core::view::{Missing, StepPhase};
use longshore_driver::feed::{Feed, Partial};
use longshore_pipeline::RowId;
use longshore_protocol::output::Stream;
use longshore_protocol::{Attempt, ExecutionId, StepName};
use longshore_service::runs::wake::Wake;
use longshore_storage::logs::chunks::ChunkError;
use longshore_storage::logs::reader::{LogReader, Position};
use longshore_storage::store::Store;
use longshore_storage::store::log_rows::Selection;
use longshore_wire::logs::event::PartialLine;
use longshore_wire::logs::parts::LogPart;
use tokio::time::Instant;

use super::audience::{Audience, Audiences, Page};
use super::late_ends::NOT_COMPLETE;
use super::named_log::find_log;
use super::presence::{KEEP_ALIVE, Presence};

/// An item of a log stream: either server-sent events or a [`LogPart`].
pub(super) trait Item: Clone + Send + Sync {
    /// The item that marks the end of the stream.
    fn end() -> Self;

    /// The item that keeps an idle connection alive.
    fn keep_alive() -> Self;

    /// Creates the item for a log line that has no line break yet.
    fn partial(line: PartialLine) -> Self;

    /// Creates the item that says that the end of an attempt's log is missing.
    fn unknown_end(step: StepName, attempt: Attempt, text: String) -> Self;

    /// Reads the next page of items. Each item is paired with the log position that follows it.
    fn next_page(reader: &mut LogReader) -> impl Future<Output = Result<Vec<(Position, Self)>, ChunkError>> + Send;
}

impl Item for LogPart {
    fn end() -> Self {
        Self::End
    }

    fn keep_alive() -> Self {
        Self::Idle
    }

    fn partial(line: PartialLine) -> Self {
        Self::Partial(line)
    }

    fn unknown_end(step: StepName, attempt: Attempt, text: String) -> Self {
        Self::Gap { step, attempt, gap: Missing::EndUnknown, text }
    }

    async fn next_page(reader: &mut LogReader) -> Result<Vec<(Position, Self)>, ChunkError> {
        reader.next_parts().await
    }
}

/// Identifies the logs that a stream follows, and checks whether those logs can still grow.
pub(super) struct Followed {
    pub(super) store: Arc<dyn Store>,
    pub(super) selection: Selection,
    /// The name of the step or rebuild, if the client requested the log of just one.
    pub(super) step: Option<StepName>,
    /// The logs that lack their last lines, if the client does not wait for them.
    pub(super) late: Vec<(StepName, Attempt)>,
    /// Set if the client waits for new lines.
    pub(super) _presence: Option<Presence>,
}

impl Followed {
    /// Forgets the late logs whose last lines have arrived by now. Returns whether there were any.
    async fn drop_completed(&mut self) -> Result<bool, ChunkError> {
        let before = self.late.len();
        for (step, attempt) in std::mem::take(&mut self.late) {
            let attempts = find_log(&*self.store, self.selection.run, &step).await?.map_or_default(|log| log.attempts);
            if !attempts.iter().any(|view| view.attempt == attempt && view.log_closed) {
                self.late.push((step, attempt));
            }
        }
        Ok(self.late.len() < before)
    }

    async fn is_complete(&self) -> Result<bool, ChunkError> {
        let run = self.selection.run;
        if self.store.summary(run).await?.is_none_or(|(summary, done)| done || summary.detached) {
            return Ok(true);
        }
        let Some(step) = &self.step else { return Ok(false) };
        let Some(log) = find_log(&*self.store, run, step).await? else { return Ok(true) };
        let closed = match self.selection.attempt {
            Some(wanted) => log.attempts.iter().any(|attempt| attempt.attempt == wanted && attempt.log_closed),
            None => log.phase == StepPhase::Settled && log.attempts.iter().all(|attempt| attempt.log_closed),
        };
        Ok(closed)
    }
}

/// Tracks the log lines that have no line break yet, and how much of each line was already sent to the client.
pub(super) struct Partials {
    feed: Arc<Feed>,
    /// The requested step names that look like the name of a data row, such as `solve#17`. Unfinished lines are
    /// normally not sent for data rows, but they are sent for these names.
    like_rows: BTreeSet<StepName>,
    /// Offset and length of the last partial line of each stream.
    sent: BTreeMap<(ExecutionId, Attempt, Stream), (u64, usize)>,
}

impl Partials {
    /// Creates a tracker for unfinished log lines. The logs of data rows are ignored, unless `steps` names them.
    pub(super) fn of(feed: Arc<Feed>, steps: impl Iterator<Item = StepName>) -> Self {
        let like_rows = steps.filter(|step| RowId::of_name(step.as_str()).is_some()).collect();
        Self { feed, like_rows, sent: BTreeMap::new() }
    }

    /// Keeps only the unfinished lines that are new or have grown since they were last sent.
    fn new_ones(&mut self, partials: Vec<Partial>) -> impl Iterator<Item = PartialLine> {
        partials.into_iter().filter_map(|Partial { execution, offset, line }| {
            if RowId::of_name(line.step.as_str()).is_some() && !self.like_rows.contains(&line.step) {
                return None;
            }
            let sent = self.sent.entry((execution, line.attempt, line.stream)).or_default();
            let now = (offset, line.data.0.len());
            let is_new = now.0 != sent.0 || now.1 > sent.1;
            if is_new {
                *sent = now;
            }
            is_new.then_some(line)
        })
    }
}

/// A stream of the existing log lines, followed by new lines as they arrive.
pub(super) struct LogStream<T> {
    reader: LogReader,
    wake: Option<Wake>,
    partials: Option<Partials>,
    followed: Followed,
    audience: Arc<Audience<T>>,
    /// When the stream was last woken up. `wake` will not notify the stream again of changes before this time.
    woken: Instant,
    last: Position,
    last_sent: Instant,
    next: VecDeque<(Position, T)>,
    over: bool,
}

impl<T: Item> LogStream<T> {
    /// Creates the stream. Without `wake`, the stream ends after the existing lines. Without `partials`, it contains
    /// only complete lines.
    pub(super) fn new(
        reader: LogReader,
        wake: Option<Wake>,
        partials: Option<Partials>,
        followed: Followed,
        audiences: &Audiences<T>,
    ) -> Self {
        let last = reader.position();
        let now = Instant::now();
        let audience =
            if wake.is_some() { audiences.join(&followed.selection, partials.is_some()) } else { Audience::new() };
        Self {
            reader,
            wake,
            partials,
            followed,
            audience,
            woken: now,
            last,
            last_sent: now,
            next: VecDeque::new(),
            over: false,
        }
    }

    /// Waits for the next item. `None` at the end.
    pub(super) async fn next(&mut self) -> Option<(Position, T)> {
        loop {
            if let Some(next) = self.ready() {
                return Some(next);
            }
            if self.over {
                return None;
            }
            if let Err(error) = self.read().await {
                // The HTTP status has already been sent, so the stream just ends and the client reconnects.
                tracing::warn!(%error, run = %self.followed.selection.run, "a stream of logs ended early");
                return None;
            }
        }
    }

    /// Returns the next buffered item without waiting, or `None` if the buffer is empty.
    pub(super) fn ready(&mut self) -> Option<(Position, T)> {
        let (position, item) = self.next.pop_front()?;
        self.last = position;
        self.last_sent = Instant::now();
        Some((position, item))
    }

    /// Reads the next page, or waits for a change.
    async fn read(&mut self) -> Result<(), ChunkError> {
        let after = self.reader.position();
        let read = async {
            // Check whether the log is complete before reading its lines. In the other order, lines that arrive in
            // between would be missed.
            let is_complete = self.wake.is_none() || self.followed.is_complete().await?;
            // Fetch the unfinished lines before reading the page of complete lines. An empty page then proves that the
            // unfinished lines are safe to send: the client has all earlier output, and has not yet received their
            // completed versions.
            let partials = self.partials.as_ref().map(|partials| partials.feed.partials(&self.followed.selection));
            let items = T::next_page(&mut self.reader).await?;
            Ok::<_, ChunkError>(Page { items, is_complete, partials: partials.unwrap_or_default() })
        };
        let Page { items, is_complete, partials } =
            Arc::unwrap_or_clone(self.audience.page(after, self.woken, read).await?);
        if let Some((position, _)) = items.last() {
            self.reader.seek(*position);
            self.next = items.into();
            return Ok(());
        }
        if is_complete && self.followed.drop_completed().await? {
            return Ok(());
        }
        if is_complete {
            for (step, attempt) in self.followed.late.drain(..) {
                self.next.push_back((self.last, T::unknown_end(step, attempt, NOT_COMPLETE.to_owned())));
            }
            self.next.push_back((self.last, T::end()));
            self.over = true;
            return Ok(());
        }
        if let Some(sent) = &mut self.partials {
            self.next.extend(sent.new_ones(partials).map(|line| (self.last, T::partial(line))));
        }
        if self.next.is_empty()
            && let Some(wake) = &mut self.wake
        {
            if let Ok(running) = tokio::time::timeout_at(self.last_sent + KEEP_ALIVE, wake.wait()).await {
                self.woken = self.audience.turn().await;
                self.over = !running;
            } else {
                // Read again even if other followers have, because a log can end without a change of its own.
                self.woken = Instant::now();
                self.next.push_back((self.last, T::keep_alive()));
            }
        }
        Ok(())
    }
}
