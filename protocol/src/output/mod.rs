//! Output: every byte that a step's command prints, counted per stream (P14).
//!
//! A stream is a sequence of bytes from offset 0. Workers send it and the coordinator stores it as [`Segment`]s, each
//! of which holds some lines. Readers of a log get [`Line`]s. Concatenating the segments, or the lines, gives exactly
//! the stream's bytes.

mod line;
mod segment;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::{AttemptId, Incarnation, WorkerId};

pub use line::{Ending, LINE_BYTES_MAX, Line, LineData, Stream};
pub use segment::{SEGMENT_BYTES_MAX, Segment, count_lines};

/// Some output of one attempt, in the order in which the worker read it. The worker sends it to the output queue of the
/// run's shard. The coordinator stores the bytes that continue the log, and ignores bytes that it already has. If bytes
/// are missing, it responds with [`Control::Resend`](crate::control::Control::Resend). The gathered output of a
/// worker's attempts shares one body (P1).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutputMessage {
    /// The sender.
    pub worker: WorkerId,
    /// Identifies this start of the worker process.
    pub incarnation: Incarnation,
    /// The attempt that produced the output. Together with the sender, it tells the coordinator whether the output is
    /// stale.
    pub claim: AttemptId,
    /// The output. The segments of a stream follow one another without a gap.
    #[schemars(with = "Vec<segment::SegmentForm>")]
    pub runs: Vec<Segment>,
    /// The beginnings of lines that have not ended yet, at most one per stream. They are shown live but not stored,
    /// because each line is sent again in the `runs` field once it is complete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<segment::SegmentForm>")]
    pub partial: Vec<Segment>,
    /// Whether the worker believes that somebody follows the log. The coordinator corrects it with
    /// [`Control::Follow`](crate::control::Control::Follow). `None` if the worker sends this attempt's output at once
    /// in any case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub followed: Option<bool>,
}

/// How long a worker gathers output that nobody follows, in a fleet of this many live workers (P15). A longer time saves
/// messages and database rows, but a host that fails takes that much of its steps' output with it.
///
/// Each time is a multiple of the shorter ones, so that a worker's attempts with different times still share messages.
pub fn gather_ms(workers: usize) -> u64 {
    match workers {
        0..=600 => 2_000,
        601..=1200 => 4_000,
        _ => 8_000,
    }
}

/// A worker stops gathering an attempt's output once it has this much, which is worth a message of its own.
pub const GATHER_BYTES_MAX: u64 = 16 * 1024;

/// The maximum amount of output in one message. RabbitMQ's throughput already peaks with 64 KiB messages, at 200–370
/// MB/s on the reference machine. The limit is higher because each message also wakes its sender and its reader, and at
/// 64 KiB those wake-ups were half of their work.
pub const MESSAGE_BYTES_MAX: usize = 256 * 1024;

/// How much output of one attempt may be in the broker and not yet stored (P15), so that a step that prints as fast as
/// it can does not fill the broker.
pub const WINDOW_BYTES: u64 = 8 * 1024 * 1024;

/// The smallest flow-control window: an attempt may always have at least one full message of output that is sent but
/// not yet stored.
pub const WINDOW_BYTES_MIN: u64 = MESSAGE_BYTES_MAX as u64;

/// The coordinator acknowledges output with [`Control::Stored`](crate::control::Control::Stored) each time it has
/// stored this many more bytes. The amount is a quarter of the smallest flow-control window, so a worker never waits
/// for an acknowledgement as long as storage keeps up.
pub const STORED_EVERY_BYTES: u64 = WINDOW_BYTES_MIN / 4;

/// How much output each attempt may have in flight, on a worker that holds `attempts` attempts. The window shrinks as
/// the number of attempts grows, because they share one path through the broker, where one attempt's backlog delays the
/// others' output (P15).
pub fn window_bytes(attempts: usize) -> u64 {
    (WINDOW_BYTES / u64::try_from(attempts.max(1)).unwrap_or(u64::MAX)).max(WINDOW_BYTES_MIN)
}

/// A byte count for each stream, such as the bytes read, sent or stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct Offsets {
    /// The number of bytes on standard output.
    pub stdout: u64,
    /// The number of bytes on standard error.
    pub stderr: u64,
}

impl Offsets {
    /// The byte count of one stream.
    pub fn of(&self, stream: Stream) -> u64 {
        match stream {
            Stream::Stdout => self.stdout,
            Stream::Stderr => self.stderr,
        }
    }

    /// A mutable reference to the byte count of one stream.
    pub fn of_mut(&mut self, stream: Stream) -> &mut u64 {
        match stream {
            Stream::Stdout => &mut self.stdout,
            Stream::Stderr => &mut self.stderr,
        }
    }

    /// The sum of the byte counts of both streams.
    pub fn total(&self) -> u64 {
        self.stdout.saturating_add(self.stderr)
    }
}
