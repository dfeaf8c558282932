//! P18: how long a worker may run an exclusive attempt (`docs/internals/decisions/exclusive.md`).
//!
//! Every time is counted from when this worker *sent* the message that the coordinator answered, by the clock that the
//! supervisors use. So a delay anywhere can only shorten the time, never extend it.

use std::time::Duration;

use longshore_engine::BootTime;
use longshore_protocol::lease::{DEAD_BEFORE_END, VOID_BEFORE_END};

/// What the worker knows about the lease of one attempt. Only exclusive attempts use it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lease {
    /// When the worker first reported this attempt to the coordinator, either in the `accepted` event or, after a
    /// restart, in the `hello` event.
    requested: Option<BootTime>,
    /// Whether the coordinator's `go`, its permission to start the command, arrived in time.
    go: bool,
    /// The send time of the latest message that the coordinator is known to have received.
    heard: Option<BootTime>,
}

impl Lease {
    /// Records when the attempt is first reported to the coordinator. Call before the message is sent. A resend does
    /// not change the time, because the worker cannot know which copy was received.
    pub(crate) fn request(&mut self, now: BootTime) {
        self.requested.get_or_insert(now);
    }

    /// Handles the coordinator's `go`, its permission to start the command. A late `go` is ignored, because its lease
    /// may have expired.
    pub(crate) fn go(&mut self, now: BootTime, length: Duration) {
        if let Some(requested) = self.requested.filter(|requested| now < void(*requested, length)) {
            self.go = true;
            self.heard = self.heard.max(Some(requested));
        }
    }

    /// Records that the coordinator received a heartbeat that was sent at `sent`.
    pub(crate) fn heard(&mut self, sent: BootTime, now: BootTime) {
        if sent <= now {
            self.heard = self.heard.max(Some(sent));
        }
    }

    /// The deadline for the coordinator's `go`, its permission to start the command. Returns `None` once the `go` has
    /// arrived.
    pub(crate) fn go_void_at(&self, length: Duration) -> Option<BootTime> {
        self.requested.filter(|_| !self.go).map(|requested| void(requested, length))
    }

    /// The deadline by which the command must have ended.
    pub(crate) fn dead_by(&self, length: Duration) -> Option<BootTime> {
        Some(self.heard?.after(length).before(DEAD_BEFORE_END))
    }

    /// If the command may start now, returns the deadline by which it must have ended.
    pub(crate) fn may_start(&self, now: BootTime, length: Duration) -> Option<BootTime> {
        let in_time = self.go && self.heard.is_some_and(|heard| now < void(heard, length));
        self.dead_by(length).filter(|_| in_time)
    }
}

fn void(sent: BootTime, length: Duration) -> BootTime {
    sent.after(length).before(VOID_BEFORE_END)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH: Duration = Duration::from_secs(30);

    fn at(secs: u64) -> BootTime {
        BootTime(1_000_000 + secs * 1000)
    }

    #[test]
    fn p18_a_go_is_void_ten_seconds_before_the_end_of_the_lease_that_accepted_began() {
        for (arrives, counts) in [(0, true), (19, true), (20, false), (300, false)] {
            let mut lease = Lease::default();
            lease.go(at(0), LENGTH);
            assert_eq!(lease, Lease::default(), "nothing was requested");
            lease.request(at(0));
            lease.request(at(arrives)); // a resend
            lease.go(at(arrives), LENGTH);
            assert_eq!(lease.may_start(at(arrives), LENGTH), counts.then(|| at(25)), "after {arrives} s");
        }
    }

    #[test]
    fn p18_the_lease_counts_from_the_last_heartbeat_that_was_received() {
        let mut lease = Lease::default();
        lease.request(at(0));
        lease.heard(at(2), at(3));
        assert_eq!(lease.may_start(at(3), LENGTH), None, "an answered heartbeat is not a go");
        lease.go(at(4), LENGTH);
        lease.heard(at(10), at(18));
        lease.heard(at(5), at(19)); // late: moves nothing back
        lease.heard(at(50), at(20)); // from the future: ignored
        assert_eq!(lease.dead_by(LENGTH), Some(at(35)));
        assert_eq!(lease.may_start(at(29), LENGTH), Some(at(35)));
        assert_eq!(lease.may_start(at(30), LENGTH), None, "it waits for the next answer");
        lease.heard(at(40), at(41));
        assert_eq!(lease.may_start(at(41), LENGTH), Some(at(65)));
    }
}
