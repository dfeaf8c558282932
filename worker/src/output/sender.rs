//! Sends an attempt's output to the coordinator. Only output that is on the disk is sent (P16), starting at the offset
//! that the coordinator needs (P14). The sender stays at most one window ahead of what the coordinator has stored
//! (P15). Slow output that nobody follows is [gathered](crate::state::gathering) first.
//!
//! Each attempt has one sender task, from its claim until it is forgotten. A waiting task holds no output in memory.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use longshore_engine::Engine;
use longshore_protocol::broker::Outgoing;
use longshore_protocol::output::{
    GATHER_BYTES_MAX, MESSAGE_BYTES_MAX, Offsets, OutputMessage, Segment, WINDOW_BYTES_MIN, window_bytes,
};
use longshore_protocol::process::{blocking, watch};
use longshore_protocol::wire;
use tokio::time::Instant;

use crate::disk::spool::{self, Position};
use crate::metrics::SPOOL_BYTES;
use crate::state::context::Context;
use crate::state::handle::{AttemptHandle, SpoolProgress};

/// The sender indexes the spool file at intervals of this many bytes, so that a resend need not read the whole file.
const INDEX_EVERY_BYTES: u64 = 1024 * 1024;

/// Checks that the smallest flow-control window can hold a whole frame.
const _: () = assert!(WINDOW_BYTES_MIN > spool::FRAME_BYTES_MAX as u64);

/// Output that the coordinator has stored is deleted from the worker's disk in batches of this size, because each
/// deletion costs an fsync. Smaller amounts are deleted too while a step is waiting for space.
const FREE_EVERY_BYTES: u64 = 16 * 1024 * 1024;

/// How long the sender waits for an acknowledgement before it repeats a message, while its step is waiting for spool
/// space. Only acknowledged output can be freed. The wait doubles up to the length of the worker's lease, because
/// repeated messages pile up in the broker while no coordinator is running.
const ASK_AFTER: Duration = Duration::from_secs(1);

/// Sends an attempt's output until the attempt's record is deleted, or until the worker is shutting down and all output
/// has been sent.
pub(crate) async fn run<E: Engine>(context: Arc<Context<E>>, attempt: AttemptHandle) {
    let forgotten = attempt.forgotten.clone();
    let mut sender = Sender::new(&context, &attempt);
    tokio::select! {
        biased;
        () = forgotten.cancelled() => {}
        () = context.shutdown.stopped.cancelled() => {}
        sent = sender.run() => if let Err(error) = sent {
            // The stored log will have a gap. Its size is known, because the `finished` event has the output's final
            // offsets.
            tracing::error!(%error, spool = %attempt.spool.display(), "cannot read the spooled output");
            // No more space will be freed, so the command must not wait for space.
            attempt.progress.send_modify(|progress| progress.cannot_free = true);
        }
    }
}

struct Sender<'a, E> {
    context: &'a Arc<Context<E>>,
    attempt: &'a AttemptHandle,
    progress: watch::Receiver<SpoolProgress>,
    partials: watch::Receiver<Vec<Segment>>,
    /// Some partial lines were not sent yet.
    partials_due: bool,
    file: Option<Arc<File>>,
    /// The position in the spool that is read next.
    next: Position,
    /// Positions from which a resend can start, in order. The first position is never past the end of the stored
    /// output.
    index: Vec<Position>,
    /// How many resends were handled.
    resends: u64,
    /// The coordinator's last answer: what it has stored, and how many resends it asked for.
    answer: (Offsets, u64),
    ask_after: Duration,
    /// The batch that is being published while the next is read and encoded. Two batches are never in flight together,
    /// because they could arrive out of order.
    in_flight: Option<BoxFuture<'a, bool>>,
    /// Whether the coordinator is waiting for the next output. It learns from an attempt's first output that this worker
    /// gathers output, and it waits for output that it has requested again.
    is_awaited: bool,
    /// When the output that is being gathered is due.
    gathered_until: Option<Instant>,
}

/// The state on which one iteration of the loop bases its decisions. It is read once, so that any later change
/// interrupts the wait at the end of the iteration.
#[derive(Clone, Copy)]
struct Status {
    progress: SpoolProgress,
    /// Whether any step of this worker is waiting for spool space.
    scarce: bool,
    /// The last known position in the spool file up to which the coordinator has stored all output.
    stored: Position,
    /// The offset up to which output may be sent now (P15).
    window_end: u64,
}

impl<'a, E: Engine> Sender<'a, E> {
    fn new(context: &'a Arc<Context<E>>, attempt: &'a AttemptHandle) -> Self {
        Self {
            context,
            attempt,
            progress: attempt.progress.subscribe(),
            partials: attempt.partials.subscribe(),
            partials_due: false,
            file: None,
            next: Position::default(),
            index: vec![Position::default()],
            resends: 0,
            answer: (Offsets::default(), 0),
            ask_after: ASK_AFTER,
            in_flight: None,
            is_awaited: true,
            gathered_until: None,
        }
    }

    async fn run(&mut self) -> io::Result<()> {
        loop {
            let status = self.update_status();
            if self.free_stored(status).await {
                continue;
            }
            let window_shut = self.next.offsets.total() >= status.window_end;
            let all_sent = self.next.byte >= status.progress.written;
            let has_news = !window_shut && (!all_sent || self.partials_due);
            self.gathered_until = self
                .gathering_time(status)
                .filter(|_| has_news)
                .map(|time| self.gathered_until.unwrap_or_else(|| self.context.gathered_output.next_turn(time)));
            let goes_on = if let Some(until) = self.gathered_until.filter(|until| Instant::now() < *until) {
                self.gather(status, until).await
            } else if all_sent && has_news && self.in_flight.is_none() {
                self.send_partials().await
            } else if all_sent || window_shut {
                self.wait(status, window_shut).await?
            } else {
                self.send_next(status).await?
            };
            if !goes_on {
                return Ok(());
            }
        }
    }

    /// Reads the progress, and moves to the position from which the coordinator needs the output.
    fn update_status(&mut self) -> Status {
        let progress = *self.progress.borrow_and_update();
        if (progress.stored, progress.resends) != self.answer {
            self.answer = (progress.stored, progress.resends);
            self.ask_after = ASK_AFTER;
        }
        let stored = self.index.iter().rfind(|position| is_before(position, progress.stored));
        let stored = stored.copied().unwrap_or(self.index[0]);
        // Continue from the position that the coordinator has stored. Stored output is not sent again, and freed output
        // cannot be read.
        if progress.resends != self.resends || self.next.byte < stored.byte {
            self.is_awaited |= progress.resends != self.resends;
            self.resends = progress.resends;
            self.next = stored;
            self.partials_due = true;
        }
        let window_end = progress.stored.total() + window_bytes(self.context.attempts.count());
        Status { progress, scarce: self.attempt.share.is_scarce(), stored, window_end }
    }

    /// P15: how long the unsent output may wait for other output. `None` if it must be sent at once.
    fn gathering_time(&self, status: Status) -> Option<Duration> {
        let is_urgent = self.is_awaited
            || status.scarce
            || status.progress.written >= self.next.byte + GATHER_BYTES_MAX
            || self.context.shutdown.flushing.is_cancelled();
        status.progress.gathering.filter(|gathering| !gathering.followed && !is_urgent).map(|gathering| gathering.time)
    }

    /// Waits until the gathered output is due, or until something happens that can make it urgent.
    async fn gather(&mut self, status: Status, until: Instant) -> bool {
        if let Some(batch) = self.in_flight.take() {
            return batch.await;
        }
        let Self { context, attempt, progress, partials, partials_due, .. } = self;
        tokio::select! {
            biased;
            changed = progress.changed() => changed.is_ok(),
            () = other_news(attempt, partials, partials_due, status.scarce) => true,
            () = context.shutdown.flushing.cancelled() => true,
            () = tokio::time::sleep_until(until) => true,
        }
    }

    /// Publishes messages until they are confirmed. Gathered output travels with that of the worker's other attempts.
    fn publish(&mut self, messages: Vec<Outgoing>) -> BoxFuture<'a, bool> {
        self.is_awaited = false;
        let turn = self.gathered_until;
        // An unfinished line follows in the same turn.
        self.gathered_until = turn.filter(|_| self.partials_due);
        match turn {
            Some(_) => self.context.publish_gathered(messages).boxed(),
            None => self.context.publish_until_confirmed(messages, "output").boxed(),
        }
    }

    /// P15: frees the disk space of stored output, if it is enough to be worth an fsync.
    async fn free_stored(&mut self, status: Status) -> bool {
        let Status { progress, scarce, stored, .. } = status;
        let worth_it = if scarce { 1 } else { FREE_EVERY_BYTES };
        if progress.cannot_free || stored.byte < progress.freed + worth_it {
            return false;
        }
        free(self.attempt, stored).await;
        self.index.retain(|position| position.byte >= stored.byte);
        true
    }

    /// Sends the unfinished last line of each stream. Call only when all earlier output has been sent.
    async fn send_partials(&mut self) -> bool {
        self.partials_due = false;
        let partials = self.partials.borrow_and_update().clone();
        if partials.is_empty() {
            return true;
        }
        let message = message(self.context, self.attempt, Vec::new(), partials);
        self.publish(vec![message]).await
    }

    /// Reads the next batch of output while the previous batch is still being sent, and then publishes the new batch.
    async fn send_next(&mut self, status: Status) -> io::Result<bool> {
        let before = self.in_flight.take();
        let confirmed = async {
            match before {
                Some(batch) => batch.await,
                None => true,
            }
        };
        let (confirmed, messages) = tokio::join!(confirmed, self.read_next(status));
        let messages = messages?;
        if !confirmed {
            return Ok(false);
        }
        if self.index.last().is_none_or(|last| self.next.byte >= last.byte + INDEX_EVERY_BYTES) {
            self.index.push(self.next);
        }
        if !messages.is_empty() {
            self.in_flight = Some(self.publish(messages));
        }
        Ok(true)
    }

    async fn read_next(&mut self, status: Status) -> io::Result<Vec<Outgoing>> {
        let file = self.open()?;
        // Limit the batch to the rest of the flow-control window. A small window may be exceeded by one message, but
        // not by a whole batch.
        let allowed = status.window_end.saturating_sub(self.next.offsets.total()).max(WINDOW_BYTES_MIN);
        let to = status.progress.written.min(self.next.byte + allowed);
        let messages = read(self.context, self.attempt, file, &mut self.next, to, status.progress.stored).await?;
        limit_rate(self.context, self.attempt, &messages).await;
        Ok(messages)
    }

    fn open(&mut self) -> io::Result<Arc<File>> {
        let file = match self.file.take() {
            Some(file) => file,
            None => Arc::new(File::open(&self.attempt.spool)?),
        };
        Ok(Arc::clone(self.file.insert(file)))
    }

    /// Waits until there is more to do. `false` when there will be nothing more.
    async fn wait(&mut self, status: Status, window_shut: bool) -> io::Result<bool> {
        if let Some(batch) = self.in_flight.take() {
            return Ok(batch.await);
        }
        let needs_answer = window_shut || (status.progress.waiting && status.scarce);
        let Some(file) = self.file.clone().filter(|_| needs_answer) else {
            return Ok(self.wait_for_output(status).await);
        };
        let silence_max = if window_shut { self.context.config.lease } else { self.ask_after };
        match self.wait_for_answer(status, silence_max).await {
            Answer::Came => Ok(true),
            Answer::WorkerStopped => Ok(false),
            Answer::Missing => {
                self.ask_after = (self.ask_after * 2).min(self.context.config.lease);
                let repeat = first_unstored(self.context, self.attempt, &file, status).await?;
                Ok(repeat.is_empty() || self.context.publish_until_confirmed(repeat, "output").await)
            }
        }
    }

    /// Waits for more output after everything has been sent. Returns `false` if there will be none, because the worker
    /// is shutting down.
    async fn wait_for_output(&mut self, status: Status) -> bool {
        let Self { context, attempt, progress, partials, partials_due, .. } = self;
        tokio::select! {
            biased;
            changed = progress.changed() => changed.is_ok(),
            () = other_news(attempt, partials, partials_due, status.scarce) => true,
            () = context.shutdown.flushing.cancelled() => false,
        }
    }

    /// P15: waits until the coordinator has stored more output, even while the worker is sending its last messages
    /// before it exits.
    async fn wait_for_answer(&mut self, status: Status, silence_max: Duration) -> Answer {
        let Self { context, attempt, progress, partials, partials_due, .. } = self;
        tokio::select! {
            biased;
            changed = progress.changed() => if changed.is_ok() { Answer::Came } else { Answer::WorkerStopped },
            () = context.shutdown.stopped.cancelled() => Answer::WorkerStopped,
            () = other_news(attempt, partials, partials_due, status.scarce) => Answer::Came,
            () = tokio::time::sleep(silence_max) => Answer::Missing,
        }
    }
}

/// The result of waiting for the coordinator.
enum Answer {
    /// The coordinator responded, or something else happened that the sender must look at.
    Came,
    /// There has been no response for a long time, so the sent output may have been lost, for example with its queue.
    /// One message is sent again, and the response to it says what is stored. The rest is not resent, because if no
    /// coordinator is running, the broker would have to store it all.
    Missing,
    WorkerStopped,
}

/// Waits until there are partial lines to send, or until a step begins to wait for spool space. A waiting step matters
/// because the sender should then free even small amounts of disk space.
async fn other_news(
    attempt: &AttemptHandle,
    partials: &mut watch::Receiver<Vec<Segment>>,
    partials_due: &mut bool,
    scarce: bool,
) {
    let becomes_scarce = async {
        if scarce {
            return std::future::pending().await;
        }
        // Waiting cannot fail, because `attempt.share` keeps the channel open.
        let _ = attempt.share.waiting().wait_for(|waiting| *waiting > 0).await;
    };
    tokio::select! {
        biased;
        () = becomes_scarce => {}
        // Waiting cannot fail, because `attempt` keeps the channel open.
        _ = partials.changed() => *partials_due = true,
    }
}

/// Waits for the rate limit if other steps are running. The limit is skipped if the command cannot be made to wait,
/// because its output would be dropped once the spool is full. It is also skipped while the worker is stopping, so that
/// the worker sends as much as it can.
async fn limit_rate<E: Engine>(context: &Context<E>, attempt: &AttemptHandle, messages: &[Outgoing]) {
    if attempt.progress.borrow().can_wait && context.attempts.others_run(&attempt.claim) {
        let bytes = messages.iter().map(|message| message.body.len()).sum();
        let _ = context.shutdown.stopping.run_until_cancelled(context.output_rate.wait(bytes)).await;
    }
}

/// Reads a batch of output from position `next` up to byte `to`. Skips output that the coordinator has already stored.
async fn read<E: Engine>(
    context: &Context<E>,
    attempt: &AttemptHandle,
    file: Arc<File>,
    next: &mut Position,
    to: u64,
    stored: Offsets,
) -> io::Result<Vec<Outgoing>> {
    // The permit is held while two copies of the batch are in memory, and released before the batch is sent.
    let _memory = context.call_limits.output.acquire().await.map_err(io::Error::other)?;
    let from = *next;
    let chunk = blocking(move || spool::read(&file, from, to)).await?;
    *next = chunk.next;
    if chunk.torn {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("no frame at byte {}", next.byte)));
    }
    let unstored = chunk.runs.into_iter().filter_map(|run| {
        let stored = stored.of(run.stream);
        run.behind(stored)
    });
    Ok(messages(context, attempt, unstored))
}

/// Builds one message with the earliest output that the coordinator has not stored, if there is any. Several reads may
/// be needed, because the positions in the index are further apart than one read.
async fn first_unstored<E: Engine>(
    context: &Context<E>,
    attempt: &AttemptHandle,
    file: &Arc<File>,
    status: Status,
) -> io::Result<Vec<Outgoing>> {
    let Status { progress, stored: mut next, .. } = status;
    let mut batch = Vec::new();
    while batch.is_empty() && next.byte < progress.written {
        batch = read(context, attempt, Arc::clone(file), &mut next, progress.written, progress.stored).await?;
    }
    batch.truncate(1);
    Ok(batch)
}

/// P15: frees the spool before a position. If that fails, the output stays and counts against the step's limit.
async fn free(attempt: &AttemptHandle, position: Position) {
    let path = attempt.spool.clone();
    let freed = blocking(move || spool::free(&path, position)).await;
    let freed = freed.unwrap_or_else(|error| {
        tracing::warn!(%error, spool = %attempt.spool.display(), "cannot free the disk space of stored output");
        false
    });
    attempt.progress.send_modify(|progress| {
        if freed {
            metrics::gauge!(SPOOL_BYTES).decrement((position.byte - progress.freed) as f64);
            progress.freed = position.byte;
            attempt.share.shrink(progress.held());
        } else {
            progress.cannot_free = true;
        }
    });
}

/// Whether the coordinator has stored all output before `position`.
fn is_before(position: &Position, stored: Offsets) -> bool {
    position.offsets.stdout <= stored.stdout && position.offsets.stderr <= stored.stderr
}

/// Packs segments of output into messages of limited size, in order.
fn messages<E: Engine>(
    context: &Context<E>,
    attempt: &AttemptHandle,
    runs: impl Iterator<Item = Segment>,
) -> Vec<Outgoing> {
    let mut batches: Vec<Vec<Segment>> = Vec::new();
    let mut weight = usize::MAX;
    for run in runs {
        if weight.saturating_add(run.weight()) > MESSAGE_BYTES_MAX {
            batches.push(Vec::new());
            weight = 0;
        }
        weight += run.weight();
        if let Some(batch) = batches.last_mut() {
            batch.push(run);
        }
    }
    batches.into_iter().map(|runs| message(context, attempt, runs, Vec::new())).collect()
}

fn message<E: Engine>(
    context: &Context<E>,
    attempt: &AttemptHandle,
    runs: Vec<Segment>,
    partial: Vec<Segment>,
) -> Outgoing {
    let worker = context.id.clone();
    let claim = attempt.claim.clone();
    let followed = attempt.progress.borrow().gathering.map(|gathering| gathering.followed);
    let message = OutputMessage { worker, incarnation: context.incarnation, claim, runs, partial, followed };
    Outgoing::new(context.topology.output(attempt.claim.shard()).address(), wire::encode(&message))
}
