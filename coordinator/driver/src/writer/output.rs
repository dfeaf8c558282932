//! Stores the output of steps, if it comes from the worker that owns the attempt and continues the log (P12, P14).

use longshore_core::OutputCheck;
use longshore_core::journal::Input;
use longshore_protocol::event::AttemptId;
use longshore_protocol::output::{GATHER_BYTES_MAX, OutputMessage, Segment, Stream};

use super::changes::Changes;
use super::gathering::Gatherer;
use super::{Writer, count_fenced};

/// An attempt's output can arrive before the event that says which worker claimed the attempt. The writer remembers up
/// to this many such attempts, to request their output again at once. The output of any further attempts arrives a few
/// ticks later, when the core notices that output is missing and requests it.
const EARLY_MAX: usize = 65_536;

impl Writer {
    pub(super) fn output(&mut self, message: OutputMessage, changes: &mut Changes) {
        let OutputMessage { worker, incarnation, claim, runs, partial, followed } = message;
        let check = self.core.check_output(&worker, incarnation, &claim);
        let is_gathered = followed.filter(|_| check == OutputCheck::Current).is_some_and(|followed| {
            !self.check_gathering(&claim, Gatherer::new(worker, incarnation, followed), changes)
        });
        // A worker does not hold back this much, so its step prints fast and may be waiting for room in its spool.
        let is_bulk = runs.iter().map(|run| run.weight() as u64).sum::<u64>() >= GATHER_BYTES_MAX;
        changes.has_gathered_output |= is_gathered;
        changes.has_urgent_output |= is_bulk || !is_gathered;
        match check {
            OutputCheck::Current => self.store_output(claim, runs, partial, changes),
            OutputCheck::Early => {
                metrics::counter!("longshore_output_early_total").increment(1);
                if self.early.len() < EARLY_MAX {
                    self.early.insert(claim);
                }
            }
            OutputCheck::Stale => count_fenced("output"),
        }
    }

    /// Adds output to its log and tells the core how far the log is stored.
    fn store_output(&mut self, claim: AttemptId, runs: Vec<Segment>, partial: Vec<Segment>, changes: &mut Changes) {
        let only_partial = runs.is_empty() && !partial.is_empty();
        let Some(added) = self.logs.add(&claim, runs) else { return count_fenced("output") };
        if added.ended_partial {
            // Hide the partial line before the whole line becomes readable. Otherwise a reader could get the part after
            // the whole.
            self.shared.feed.hide(&claim);
        }
        if added.ended_partial || !partial.is_empty() {
            changes.partials.insert(claim.clone());
        }
        let gap = !self.logs.set_partial(&claim, partial) || added.gap;
        for stream in [Stream::Stdout, Stream::Stderr] {
            *changes.output.of_mut(stream) += added.new.of(stream);
        }
        // P15: confirm the offsets even if all of the output was a duplicate, so that the worker learns that it is
        // stored.
        if added.new.total() > 0 || !(gap || only_partial) {
            self.apply(&Input::Stored { claim: claim.clone(), offsets: added.stored }, changes);
        }
        // P14: report the gap after `Stored`, so that the worker resends from the stored offsets.
        if gap {
            metrics::counter!("longshore_output_gaps_total").increment(1);
            self.apply(&Input::Gap { claim, stored: added.stored }, changes);
        }
    }
}
