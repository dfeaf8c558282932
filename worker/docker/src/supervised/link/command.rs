//! The command in a container: how much of its output has arrived, and how it ended.
//!
//! There is no I/O here. After a reconnect pieces may come again; each is delivered exactly once, in order.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use longshore_engine::{EngineError, Exit, ExitStatus, OUTPUT_PIECES_MAX, Piece, Running};
use longshore_protocol::event::Usage;
use longshore_protocol::output::{Offsets, Stream};
use longshore_protocol::process::watch;
use longshore_supervisor::wire::{self, StartCommand};
use tokio::sync::{mpsc, oneshot};

use super::handle::Answer;

/// How much output is written to the worker's disk between acknowledgements. Acknowledging every piece would cost as
/// much as the output itself. This amount plus an incomplete line is well below a supervisor's buffer size. After a
/// restart, less than this amount is sent twice, and the duplicates are recognised by their offsets.
const ACK_BYTES: u64 = 64 * 1024;

/// The state of a command, from the request to start it until its exit status has been delivered to the caller.
pub(super) struct Command {
    pub(super) id: Arc<str>,
    /// The pending start request. It becomes `None` once the command is known to have started.
    pub(super) starting: Option<Starting>,
    /// How much output has arrived.
    seen: Offsets,
    /// Output that was not delivered yet.
    queue: VecDeque<Piece>,
    /// How the command ended, set once all of its output has arrived. The exit is delivered after the output.
    ended: Option<wire::Exit>,
    /// The exit that the supervisor has reported. Some output may still be missing.
    reported: Option<wire::Exit>,
    output: mpsc::Sender<Piece>,
    exit: Answer<Exit>,
    /// How much output has been written to the spool file on the worker's disk. `None` if the spool's writer is gone.
    spooled: Option<watch::Receiver<Offsets>>,
    /// How much was acknowledged to the supervisor.
    acked: Offsets,
}

pub(super) struct Starting {
    pub(super) run: StartCommand,
    /// What the caller gets when the command has started.
    pub(super) running: Running,
    pub(super) answer: Answer<Running>,
}

/// A part of the output is missing, so the rest is of no use.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(super) struct MissingOutput(String);

impl Command {
    /// Whether the command is still running, as far as the supervisor has reported.
    pub(super) fn runs(&self) -> bool {
        self.ended.is_none() && self.reported.is_none()
    }

    /// Creates a command's state, and the [`Running`] handle for its caller. `have` is how much of its output is on the
    /// worker's disk.
    pub(super) fn new(id: &str, have: Offsets) -> (Self, Running) {
        let (output, output_rx) = mpsc::channel(OUTPUT_PIECES_MAX);
        let (exit, exit_rx) = oneshot::channel();
        let (spooled, spooled_rx) = watch::channel(have);
        let command = Self {
            id: id.into(),
            starting: None,
            seen: have,
            queue: VecDeque::new(),
            ended: None,
            reported: None,
            output,
            exit,
            spooled: Some(spooled_rx),
            // Count no output as acknowledged, not even the part that is already on disk, because the supervisor may
            // have missed the last acknowledgement.
            acked: Offsets::default(),
        };
        (command, Running { output: output_rx, exit: exit_rx, spooled })
    }

    /// Queues a piece of output, without any bytes that have been received before.
    pub(super) fn take(&mut self, output: wire::Output) -> Result<(), MissingOutput> {
        let (stream, seen) = match output.stream {
            wire::Stream::Stdout => (Stream::Stdout, &mut self.seen.stdout),
            wire::Stream::Stderr => (Stream::Stderr, &mut self.seen.stderr),
        };
        let Some(known) = seen.checked_sub(output.offset) else {
            let from = *seen;
            let to = output.offset;
            return Err(MissingOutput(format!("bytes {from} to {to} of its {} are missing", stream.word())));
        };
        let mut bytes = Bytes::from(output.bytes);
        let known = usize::try_from(known).unwrap_or(usize::MAX).min(bytes.len());
        bytes = bytes.split_off(known);
        if bytes.is_empty() {
            return Ok(()); // a duplicate of output that has already arrived
        }
        *seen += bytes.len() as u64;
        if !self.discards() {
            self.queue.push_back(Piece { stream, at_ms: output.at_ms, bytes });
        }
        self.check_end();
        Ok(())
    }

    /// Records the command's exit. After a reconnect, the exit is known before the rest of the output has arrived.
    pub(super) fn will_end(&mut self, exit: wire::Exit) {
        self.reported = Some(exit);
        self.check_end();
    }

    fn check_end(&mut self) {
        let offsets = wire::Offsets { stdout: self.seen.stdout, stderr: self.seen.stderr };
        self.ended = self.ended.or(self.reported.filter(|exit| exit.offsets == offsets));
    }

    /// Handles the supervisor's `Exited` message, which follows all of the output. Fails if some output is missing.
    pub(super) fn end(&mut self, exit: wire::Exit) -> Result<(), MissingOutput> {
        self.will_end(exit);
        if self.ended.is_some() {
            return Ok(());
        }
        let wire::Offsets { stdout, stderr } = exit.offsets;
        let Offsets { stdout: out, stderr: err } = self.seen;
        Err(MissingOutput(format!(
            "it wrote {stdout} bytes of stdout and {stderr} of stderr, but {out} and {err} arrived"
        )))
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ended.is_some()
    }

    /// Whether the output is discarded so that the command can finish. That is the case if nobody reads the output, but
    /// somebody is waiting for the exit.
    fn discards(&self) -> bool {
        self.output.is_closed() && !self.exit.is_closed()
    }

    /// Whether to read more from the supervisor. While the command is `stopping`, output is allowed to pile up in the
    /// queue, because the supervisor's buffer bounds its size.
    pub(super) fn wants_more(&self, stopping: bool) -> bool {
        if self.output.is_closed() {
            // If nobody waits for the exit either, the output stays with the supervisor, for whoever adopts the command
            // later. The command keeps running until the supervisor's buffer is full.
            return stopping || !self.exit.is_closed();
        }
        stopping || self.queue.is_empty()
    }

    /// Whether there is queued output that can now be delivered or discarded.
    pub(super) fn has_queued(&self) -> bool {
        !self.queue.is_empty() && (!self.output.is_closed() || self.discards())
    }

    /// Waits until the reader's channel has room, and then delivers as much output as fits. This method is cancel-safe.
    pub(super) async fn hand_on(&mut self) {
        match self.output.reserve().await {
            Ok(first) => {
                let mut room = Some(first);
                while let Some(permit) = room {
                    let Some(piece) = self.queue.pop_front() else { return };
                    permit.send(piece);
                    room = self.output.try_reserve().ok();
                }
            }
            Err(_) if self.discards() => self.queue.clear(),
            Err(_) => {}
        }
    }

    /// P16: returns the offsets to acknowledge, if they have advanced enough to be worth a message.
    pub(super) fn ack(&mut self, stopping: bool) -> Option<Offsets> {
        let spooled = self.spooled.as_mut().map(|spooled| *spooled.borrow_and_update());
        let drop_all = self.output.is_closed() && (stopping || self.discards());
        let upto = if drop_all { self.seen } else { spooled.unwrap_or(self.acked) };
        is_worth_sending(self.acked, upto).then(|| {
            self.acked = upto;
            upto
        })
    }

    /// Forgets what was acknowledged, so that a new connection acknowledges everything again.
    pub(super) fn forget_acks(&mut self) {
        self.acked = Offsets::default();
    }

    /// Waits until enough new output has been written to disk to be worth acknowledging to the supervisor.
    pub(super) async fn spooled(&mut self) {
        if let Some(spooled) = &mut self.spooled {
            let acked = self.acked;
            if spooled.wait_for(|upto| is_worth_sending(acked, *upto)).await.is_ok() {
                return;
            }
            self.spooled = None;
        }
        std::future::pending::<()>().await;
    }

    /// Whether all output has been delivered, so that the exit can be delivered too.
    pub(super) fn is_over(&self) -> bool {
        self.ended.is_some() && (self.queue.is_empty() || self.output.is_closed())
    }

    /// Delivers the command's exit status or an error to the caller, if the caller is still waiting.
    pub(super) fn finish(self, error: Option<EngineError>) {
        let Self { id, starting, ended, output, exit, .. } = self;
        drop(output);
        let answer = match (error, ended) {
            (Some(error), _) => Err(error),
            (None, Some(ended)) => Ok(outcome(&id, &ended)),
            (None, None) => return,
        };
        if let (Some(starting), Err(error)) = (starting, &answer) {
            let _ = starting.answer.send(Err(error.clone()));
        }
        let _ = exit.send(answer);
    }
}

fn is_worth_sending(acked: Offsets, upto: Offsets) -> bool {
    upto.stdout >= acked.stdout + ACK_BYTES || upto.stderr >= acked.stderr + ACK_BYTES
}

fn outcome(id: &str, ended: &wire::Exit) -> Exit {
    if ended.by == wire::EndedBy::Limit {
        tracing::warn!(attempt = id, "the supervisor ended the command, because the worker did not in time (P17)");
    }
    let wire::Usage { user_ms, system_ms, max_rss_bytes, peak_memory_bytes } = ended.usage;
    Exit {
        status: match ended.status {
            wire::Status::Code(code) => ExitStatus::Code(code),
            wire::Status::Signal(signal) => ExitStatus::Signal(signal),
        },
        oom_killed: ended.oom_killed,
        ran: Some(Duration::from_millis(ended.ran_ms)),
        usage: Some(Usage { user_ms, system_ms, max_rss_bytes, peak_memory_bytes }),
        out_of_lease: ended.by == wire::EndedBy::Lease,
        wrote_summary: ended.wrote_summary,
        hit: ended.hit,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output(offset: u64, text: &str) -> wire::Output {
        let bytes = text.as_bytes().to_vec();
        wire::Output { id: "a".to_owned(), stream: wire::Stream::Stdout, at_ms: 7, offset, bytes }
    }

    fn exit(stdout: u64) -> wire::Exit {
        wire::Exit {
            status: wire::Status::Signal(9),
            oom_killed: true,
            ran_ms: 5,
            usage: wire::Usage { user_ms: 1, system_ms: 2, max_rss_bytes: 3, peak_memory_bytes: Some(4) },
            offsets: wire::Offsets { stdout, stderr: 0 },
            by: wire::EndedBy::Itself,
            wrote_summary: false,
            hit: wire::Hit::default(),
        }
    }

    fn queued(command: &Command) -> String {
        command.queue.iter().map(|piece| String::from_utf8_lossy(&piece.bytes).into_owned()).collect()
    }

    #[test]
    fn p16_output_that_comes_again_is_taken_once() {
        let (mut command, _running) = Command::new("a", Offsets { stdout: 2, stderr: 0 });
        for (offset, text) in [(0, "abcd"), (2, "cd"), (3, "def"), (6, "g")] {
            command.take(output(offset, text)).unwrap();
        }
        assert_eq!(queued(&command), "cdefg");
        assert!(command.take(output(9, "j")).unwrap_err().to_string().contains("bytes 7 to 9"));
        assert!(command.end(exit(8)).is_err());
        assert!(command.end(exit(7)).is_ok());
    }

    #[tokio::test]
    async fn p16_only_spooled_output_is_acknowledged() {
        let (mut command, running) = Command::new("a", Offsets::default());
        command.take(output(0, &"x".repeat(100_000))).unwrap();
        command.take(output(100_000, &"x".repeat(100_000))).unwrap();
        assert_eq!(command.ack(true), None);
        let much = Offsets { stdout: 100_000, stderr: 0 };
        running.spooled.send_replace(much);
        command.spooled().await;
        assert_eq!(command.ack(false), Some(much));
        // One more stored byte does not trigger another acknowledgement.
        running.spooled.send_replace(Offsets { stdout: 100_001, stderr: 0 });
        assert_eq!(command.ack(false), None);
        command.forget_acks();
        assert_eq!(command.ack(false), Some(Offsets { stdout: 100_001, stderr: 0 }));
    }

    #[tokio::test]
    async fn the_exit_comes_after_the_last_piece() {
        let (mut command, mut running) = Command::new("a", Offsets::default());
        command.take(output(0, "abc")).unwrap();
        command.end(exit(3)).unwrap();
        assert!(command.has_ended() && !command.is_over());
        command.hand_on().await;
        assert!(command.is_over());
        command.finish(None);
        assert_eq!(running.output.recv().await.unwrap().bytes, "abc");
        assert_eq!(running.output.recv().await, None);
        let exit = running.exit.await.unwrap().unwrap();
        assert_eq!((exit.status, exit.oom_killed), (ExitStatus::Signal(9), true));
        assert_eq!(exit.usage, Some(Usage { user_ms: 1, system_ms: 2, max_rss_bytes: 3, peak_memory_bytes: Some(4) }));
    }

    #[tokio::test]
    async fn unread_output_is_thrown_away_only_if_somebody_waits_for_the_exit() {
        let (mut command, running) = Command::new("a", Offsets::default());
        let much = "x".repeat(100_000);
        command.take(output(0, &much)).unwrap();
        drop(running.output);
        assert!(command.has_queued() && command.wants_more(false));
        command.hand_on().await;
        assert_eq!((queued(&command).as_str(), command.ack(false).map(|upto| upto.stdout)), ("", Some(100_000)));
        drop(running.exit);
        command.take(output(100_000, &much)).unwrap();
        assert!(!command.wants_more(false) && !command.has_queued());
        assert_eq!(command.ack(false), None);
        // Reading resumes when the command is being stopped.
        assert!(command.wants_more(true));
        assert_eq!(command.ack(true).map(|upto| upto.stdout), Some(200_000));
    }
}
