//! When a schedule fires.

use longshore_core::journal::Millis;
use longshore_wire::repositories::Timer;

/// If the clock jumps back by no more than this, no schedule fires twice. A larger jump is treated as the correction of
/// a wrong clock, and resets the timers.
const CLOCK_STEP_MS_MAX: Millis = 60 * 60 * 1000;

/// Returns whether the timer is due, and sets its next time.
pub(crate) fn advance(timer: &mut Timer, now: Millis) -> bool {
    let Some(due) = timer.due_at_ms else { return false };
    let is_due = due <= now;
    let was_set_by_wrong_clock = timer.schedule.next_after(now + CLOCK_STEP_MS_MAX).is_some_and(|latest| latest < due);
    if is_due || was_set_by_wrong_clock {
        timer.due_at_ms = timer.schedule.next_after(now);
    }
    is_due
}
