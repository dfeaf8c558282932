//! Keeps a run's timeouts right when the coordinator's clock is set.

use super::{Run, Stage};
use crate::journal::Millis;

impl Run {
    /// Records a jump of the clock that has ended at the time `at`.
    pub(super) fn clock_jumped(&mut self, by_ms: i64, at: Millis) {
        if by_ms < 0 {
            self.set_back(by_ms.unsigned_abs(), at);
        } else {
            *self.clock_jumps.entry(at).or_default() += by_ms.unsigned_abs();
        }
    }

    /// Times repeat after the clock was set back, so a time alone would not say on which side of the jump it lies.
    /// Therefore every time from which a timeout or a backoff counts is converted to the new clock.
    fn set_back(&mut self, by_ms: u64, at: Millis) {
        let convert = |time: &mut Millis| *time = time.saturating_sub(by_ms);
        let correct_if_ahead = |time: &mut Option<Millis>| time.iter_mut().filter(|it| **it > at).for_each(convert);
        convert(&mut self.timed_from);
        for (time, skipped_ms) in std::mem::take(&mut self.clock_jumps) {
            *self.clock_jumps.entry(time.saturating_sub(by_ms)).or_default() += skipped_ms;
        }
        for image in self.images.values_mut().chain(self.rows.images_mut()) {
            convert(&mut image.resolved_at);
        }
        for set in self.rows.sets.values_mut() {
            correct_if_ahead(&mut set.checkpoint.began_at);
        }
        for step in self.steps.listed.iter_mut().chain(self.steps.of_rows.values_mut()) {
            convert(&mut step.ready_at);
            if let Stage::Waiting { not_before } = &mut step.stage {
                convert(not_before);
            }
            // `dispatched_at` stays, because it identifies a cached result.
            for attempt in &mut step.attempts {
                correct_if_ahead(&mut attempt.accepted_at);
                correct_if_ahead(&mut attempt.started_at);
                correct_if_ahead(&mut attempt.ended_at);
            }
        }
    }
}
