//! An attempt on a simulated worker. Its output is a function of time, so it needs no spool.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher as _};

use longshore_protocol::ExecutionId;
use longshore_protocol::event::Phase;
use longshore_protocol::job::{Command, Job};
use longshore_protocol::output::{Ending, GATHER_BYTES_MAX, Segment, Stream};
use longshore_supervisor::calls::UNCLAIMED_MS;

/// The length of every line, with its newline.
pub(crate) const LINE_BYTES: u64 = 72;

/// So many lines fill most of an output message, because each is a segment of its own.
const MESSAGE_LINES_MAX: u64 = 1500;

/// What a step does: it prints lines at a fixed interval, and passes right after the last one. Its text is the step's
/// `run`. The default script passes at once.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Script {
    pub(crate) lines: u64,
    pub(crate) every_ms: u64,
    /// Whether the first line waits for [`open_gate`](super::Workers::open_gate).
    pub(crate) is_gated: bool,
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", if self.is_gated { "await" } else { "print" }, self.lines, self.every_ms)
    }
}

impl Script {
    fn of(command: &Command) -> Option<Self> {
        let Command::Script { script, .. } = command else { return None };
        let [verb, lines, every_ms] = script.split_whitespace().collect::<Vec<_>>()[..] else { return None };
        Some(Self { lines: lines.parse().ok()?, every_ms: every_ms.parse().ok()?, is_gated: verb == "await" })
    }
}

/// Line `number` of an execution, without its newline. It has the time at which it is printed, and about as much random
/// text as a test runner's line, so that it does not compress better.
pub(crate) fn line(execution: ExecutionId, number: u64, at_ms: u64) -> String {
    let random = hash((execution, number));
    let (suite, case, took_ms) = (random % 0x100, (random >> 8) % 0x100_0000, (random >> 32) % 1000);
    format!("{at_ms:013} {number:06} test suite_{suite:02x}::checked_case_{case:06x} ... ok ({took_ms:03} ms)")
}

/// When a [`line`] was printed.
pub(crate) fn printed_at(line: &str) -> Option<u64> {
    line.split(' ').next()?.parse().ok()
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// An attempt, from its claim until the coordinator sends `settled`. Output is counted in lines.
pub(super) struct Step {
    pub(super) phase: Phase,
    pub(super) started_ms: u64,
    /// When a sandbox times out. `None` for other steps.
    pub(super) times_out_ms: Option<u64>,
    pub(super) gather_ms: u64,
    pub(super) is_followed: bool,
    execution: ExecutionId,
    script: Script,
    /// When the first line is printed, once that is known.
    first_ms: Option<u64>,
    sent: u64,
    stored: u64,
    /// The lines below this number were asked for again, and are not held back.
    urgent: u64,
}

impl Step {
    pub(super) fn new(job: &Job, now: u64) -> Self {
        Self {
            phase: Phase::Preparing,
            started_ms: now,
            times_out_ms: job.spec.features.sandbox.as_ref().map(|_| now + UNCLAIMED_MS),
            gather_ms: job.gather_ms,
            is_followed: false,
            execution: job.execution,
            script: Script::of(&job.spec.command).unwrap_or_default(),
            first_ms: None,
            sent: 0,
            stored: 0,
            urgent: 0,
        }
    }

    pub(super) fn start(&mut self, now: u64) {
        self.phase = Phase::Running;
        self.started_ms = now;
        self.first_ms = (!self.script.is_gated).then_some(now);
    }

    /// Lets a gated step print. The steps' lines are spread evenly over their interval.
    pub(super) fn open_gate(&mut self, now: u64) {
        if self.is_running() {
            self.first_ms.get_or_insert(now + hash(self.execution) % self.script.every_ms.max(1));
        }
    }

    /// Ends the output. Returns its length in bytes.
    pub(super) fn stop_printing(&mut self, now: u64) -> u64 {
        self.script.lines = self.printed(now);
        self.script.lines * LINE_BYTES
    }

    pub(super) fn is_running(&self) -> bool {
        self.phase == Phase::Running
    }

    pub(super) fn has_ended(&self) -> bool {
        matches!(self.phase, Phase::Finished(_))
    }

    /// P34: a sandbox has a slot only while it starts.
    pub(super) fn has_slot(&self) -> bool {
        self.phase == Phase::Preparing || (self.is_running() && self.times_out_ms.is_none())
    }

    /// When the running step ends by itself, if that is known.
    pub(super) fn ends_ms(&self) -> Option<u64> {
        self.times_out_ms.or(self.time_of(self.script.lines.saturating_sub(1))).filter(|_| self.is_running())
    }

    pub(super) fn printed(&self, now: u64) -> u64 {
        let since = self.first_ms.and_then(|first| now.checked_sub(first));
        since.map_or(0, |since| self.script.lines.min(since / self.script.every_ms.max(1) + 1))
    }

    pub(super) fn is_gathered(&self) -> bool {
        self.gather_ms > 0 && !self.has_ended()
    }

    /// When output must be sent, whether or not the worker's gather timer has fired. `window` is in bytes (P15).
    pub(super) fn output_due_ms(&self, window: u64) -> Option<u64> {
        let holds = self.is_gathered() && !self.is_followed && self.sent >= self.urgent.max(1);
        let line = self.sent + if holds { GATHER_BYTES_MAX / LINE_BYTES } else { 0 };
        self.time_of(line).filter(|_| line < self.script.lines && self.sent < self.stored + window / LINE_BYTES)
    }

    /// Returns the output for one message, and counts it as sent.
    pub(super) fn take_output(&mut self, now: u64, window: u64) -> Vec<Segment> {
        let end = self.printed(now).min(self.stored + window / LINE_BYTES).min(self.sent + MESSAGE_LINES_MAX);
        let segment = |number| {
            let at_ms = self.time_of(number)?;
            let bytes = (line(self.execution, number, at_ms) + "\n").into_bytes();
            Some(Segment { stream: Stream::Stdout, offset: number * LINE_BYTES, at_ms, ending: Ending::Newline, bytes })
        };
        let segments = (self.sent..end).filter_map(segment).collect();
        self.sent = self.sent.max(end);
        segments
    }

    pub(super) fn note_stored(&mut self, bytes: u64) {
        self.stored = self.stored.max(bytes / LINE_BYTES);
    }

    /// P14: sends everything after the stored bytes again.
    pub(super) fn resend(&mut self, bytes: u64, now: u64) {
        self.note_stored(bytes);
        self.sent = self.stored;
        self.urgent = self.printed(now);
    }

    fn time_of(&self, line: u64) -> Option<u64> {
        Some(self.first_ms? + line * self.script.every_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_has_the_length_from_which_offsets_are_computed() {
        let execution = ExecutionId(uuid::Uuid::nil());
        for number in [0, 9, 999_999] {
            let text = line(execution, number, 1_800_000_000_000);
            assert_eq!((text.len() as u64 + 1, printed_at(&text)), (LINE_BYTES, Some(1_800_000_000_000)));
        }
    }
}
