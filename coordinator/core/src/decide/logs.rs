//! Decides when a log is complete, and requests missing output until then (P14, P15).

use longshore_protocol::WorkerId;
use longshore_protocol::control::Control;
use longshore_protocol::event::{AttemptId, AttemptResult};
use longshore_protocol::output::Offsets;

use super::{Core, Decision};
use crate::fleet::StoredNotice;
use crate::journal::{End, Entry, LogGap, Millis};
use crate::state::{AttemptKey, is_of_row};

impl Core {
    /// Called when an attempt's output has been stored up to `offsets`.
    pub(super) fn on_stored(&mut self, claim: &AttemptId, offsets: Offsets, now: Millis, out: &mut Decision) {
        let Some(key) = self.state.key(claim) else { return };
        let grown = self.fleet.logs.stored(key, offsets, self.fleet.tick);
        self.close_complete_log(key, now, out);
        self.tell_stored(key, if grown { StoredNotice::Grown } else { StoredNotice::Repeat }, out);
    }

    /// Whether the attempt belongs to a data row, whose log is not part of the run's log.
    pub fn is_of_data_row(&self, claim: &AttemptId) -> bool {
        self.state.runs.get(&claim.run).and_then(|run| run.find(&claim.execution)).is_some_and(is_of_row)
    }

    /// Called when output has arrived but some output before it is missing.
    pub(super) fn on_gap(&mut self, claim: &AttemptId, stored: Offsets, now: Millis, out: &mut Decision) {
        let Some(key) = self.state.key(claim) else { return };
        self.fleet.logs.stored(key, stored, self.fleet.tick);
        self.close_complete_log(key, now, out);
        self.ask_resend(key, out);
    }

    /// P15: tells a worker how much of an attempt's log the coordinator has stored, if such a notice is due.
    fn tell_stored(&mut self, key: AttemptKey, notice: StoredNotice, out: &mut Decision) {
        let attempt = self.state.attempt(key);
        let Some(owner) = attempt.owner.clone().filter(|_| attempt.log.is_none()) else { return };
        if self.fleet.logs.should_tell(key, notice, self.fleet.tick) {
            let stored = self.fleet.logs.offsets(key);
            self.tell(&owner, Control::Stored { claim: self.state.attempt_id(key), stored }, out);
        }
    }

    /// P15: tells a restarted worker how much of each open log is stored. Otherwise the worker would send all output
    /// again.
    pub(super) fn tell_stored_again(&mut self, worker: &WorkerId, out: &mut Decision) {
        let Some(known) = self.state.workers.get(worker) else { return };
        let open: Vec<AttemptKey> = known.owned.keys().chain(known.spooled.keys()).copied().collect();
        for key in open {
            self.tell_stored(key, StoredNotice::Joined, out);
        }
    }

    /// P14: closes a log once it has reached the length that the worker reported in its `finished` event. The worker is
    /// then allowed to delete its local copy of the output.
    pub(super) fn close_complete_log(&mut self, key: AttemptKey, now: Millis, out: &mut Decision) {
        let attempt = self.state.attempt(key);
        let Some(End::Finished(result)) = &attempt.end else { return };
        let Some(owner) = attempt.owner.clone().filter(|_| attempt.log.is_none()) else { return };
        let stored = self.fleet.logs.offsets(key);
        if missing(result.output, stored).total() > 0 {
            return;
        }
        self.close_log(key, gap_of_sent(result, stored), now, out);
        if self.state.workers[&owner].alive {
            self.tell(&owner, Control::Settled { claim: self.state.attempt_id(key) }, out);
        }
    }

    /// P14: closes the log of an ended attempt whose worker will never send the rest.
    pub(super) fn close_lost_log(&mut self, key: AttemptKey, now: Millis, out: &mut Decision) {
        let attempt = self.state.attempt(key);
        if attempt.log.is_some() || attempt.owner.is_none() {
            return;
        }
        let gap = match &attempt.end {
            Some(End::Finished(result)) => gap_of_sent(result, self.fleet.logs.offsets(key)),
            Some(_) => LogGap::EndUnknown,
            None => return,
        };
        self.close_log(key, gap, now, out);
    }

    pub(super) fn close_log(&mut self, key: AttemptKey, gap: LogGap, now: Millis, out: &mut Decision) {
        let AttemptId { run, execution, attempt } = self.state.attempt_id(key);
        self.append(Entry::LogClosed { run, execution, attempt, gap }, now, out);
        if gap == LogGap::None {
            self.update_record(key, now, out);
        }
    }

    /// Requests the rest of logs whose attempts have finished and that have not grown for some ticks.
    pub(super) fn check_due_logs(&mut self, now: Millis, out: &mut Decision) {
        let tick = self.fleet.tick;
        let patience = u64::from(self.config.resend_ticks);
        for key in self.fleet.logs.take_due(tick) {
            self.close_complete_log(key, now, out);
            let stalled = self.fleet.logs.grew(key) + patience <= tick;
            if stalled {
                self.ask_resend(key, out);
            }
            // Schedule the log's next check. This does nothing if the log was closed just now.
            let next = if stalled { tick } else { self.fleet.logs.grew(key) } + patience;
            self.fleet.logs.expect_rest(key, next);
        }
    }

    /// Asks the attempt's worker to resend all output after the part that is already stored.
    fn ask_resend(&mut self, key: AttemptKey, out: &mut Decision) {
        let attempt = self.state.attempt(key);
        let Some(owner) = attempt.owner.clone().filter(|_| attempt.log.is_none()) else { return };
        if self.fleet.logs.may_ask(key, self.fleet.tick, u64::from(self.config.resend_ticks)) {
            let stored = self.fleet.logs.offsets(key);
            self.tell(&owner, Control::Resend { claim: self.state.attempt_id(key), stored }, out);
        }
    }
}

/// What the log of a finished attempt lacks if no more than `stored` arrives.
pub(super) fn gap_of(result: &AttemptResult, stored: Offsets) -> LogGap {
    match missing(result.output, stored) {
        _ if result.end_unknown => LogGap::EndUnknown,
        missing if missing.total() > 0 => LogGap::Bytes { missing },
        _ => LogGap::None,
    }
}

/// Like [`gap_of`], for a log that the attempt's own worker has sent. A worker before 0.5.0 does not say that its spool
/// has lost its end. That shows only if more is stored than the worker reports.
fn gap_of_sent(result: &AttemptResult, stored: Offsets) -> LogGap {
    if missing(stored, result.output).total() > 0 { LogGap::EndUnknown } else { gap_of(result, stored) }
}

/// The number of bytes of stdout and stderr that have not been stored yet.
fn missing(output: Offsets, stored: Offsets) -> Offsets {
    Offsets { stdout: output.stdout.saturating_sub(stored.stdout), stderr: output.stderr.saturating_sub(stored.stderr) }
}
