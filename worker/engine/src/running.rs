//! A command that was started: its output, and its exit.

use std::time::Duration;

use bytes::Bytes;
use longshore_protocol::event::Usage;
use longshore_protocol::output::{Offsets, Stream};
use longshore_protocol::process::watch;
use longshore_supervisor::wire::Hit;
use tokio::sync::{mpsc, oneshot};

use super::error::EngineError;

/// How many chunks of output can be queued before they are written to the worker's disk. A chunk has at most 64 KiB, so
/// one step queues at most 1 MiB. When the queue is full, the command blocks on its pipe.
pub const OUTPUT_PIECES_MAX: usize = 16;

/// A started command. Dropping this does not end the command, and its output stays with the supervisor (P16).
///
/// Dropping `output` while `exit` is kept throws the output away, so that the command can end. Code that drops both
/// must therefore drop `exit` first, which is why it is the first field.
#[derive(Debug)]
pub struct Running {
    /// Receives the command's exit status, once, after the last chunk of output. The supervisor keeps the status until
    /// the next command starts, so a restarted worker can recover it with
    /// [`Containers::adopt`](super::Containers::adopt) (P16).
    pub exit: oneshot::Receiver<Result<Exit, EngineError>>,
    /// The command's output. It closes when both streams have ended, and also when the connection broke:
    /// [`exit`](Self::exit) tells the difference.
    pub output: mpsc::Receiver<Piece>,
    /// How much of the output is on the worker's disk. The worker updates this value as it writes. The supervisor keeps
    /// the remaining output in a bounded buffer. When that buffer is full, the command blocks (P16).
    pub spooled: watch::Sender<Offsets>,
}

/// A chunk of one output stream, at most 64 KiB long. It may begin and end anywhere in a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// Whether the chunk is from standard output or standard error.
    pub stream: Stream,
    /// When the chunk was read from the command's pipe, ms since the Unix epoch.
    pub at_ms: u64,
    /// The bytes exactly as the command wrote them.
    pub bytes: Bytes,
}

/// How a command ended, as the kernel reported it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exit {
    /// The status of the command's first process.
    pub status: ExitStatus,
    /// Whether the kernel's OOM killer ended one of the command's processes.
    pub oom_killed: bool,
    /// How long the command's first process ran, if known. This does not depend on when the output was read.
    pub ran: Option<Duration>,
    /// The command's resource usage, if known.
    pub usage: Option<Usage>,
    /// P18: the command was stopped because its lease was about to expire.
    pub out_of_lease: bool,
    /// Whether [`StepFile::Summary`](super::StepFile::Summary) has content. Only a supervisor reports this.
    pub wrote_summary: bool,
    /// The limits that the command hit. Without a supervisor, only running out of memory can be detected.
    pub hit: Hit,
}

/// A process's exit status, as `wait(2)` reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitStatus {
    /// An exit code. Without a supervisor, `128 + n` can also mean that signal n killed the process.
    Code(u8),
    /// This signal killed the process.
    Signal(u8),
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::{Arc, OnceLock};
    use std::task::{Context, Wake, Waker};

    use super::*;

    /// Stands in for the sending side, as another thread would see it at the moment when the output is closed.
    struct OtherEnd {
        exit: oneshot::Sender<Result<Exit, EngineError>>,
        saw_exit_closed: OnceLock<bool>,
    }

    impl Wake for OtherEnd {
        fn wake(self: Arc<Self>) {
            self.saw_exit_closed.get_or_init(|| self.exit.is_closed());
        }
    }

    #[test]
    fn p16_dropping_a_command_never_asks_to_throw_its_output_away() {
        let (pieces, output) = mpsc::channel(1);
        let (answer, exit) = oneshot::channel();
        let other_end = Arc::new(OtherEnd { exit: answer, saw_exit_closed: OnceLock::new() });
        let waker = Waker::from(Arc::clone(&other_end));
        let mut closed = pin!(pieces.closed());
        assert!(closed.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        drop(Running { exit, output, spooled: watch::Sender::default() });
        assert_eq!(other_end.saw_exit_closed.get(), Some(&true));
    }
}
