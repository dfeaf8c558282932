//! Handles exclusive steps (P18): gives workers permission to start them, and confirms those workers' leases. Two
//! related rules are implemented elsewhere: an exclusive step's files are always saved as a snapshot (`dispatch`), and
//! are never rebuilt (`rebuild`).

use longshore_protocol::control::Control;
use longshore_protocol::event::Phase;
use longshore_protocol::heartbeat::Heartbeat;
use longshore_protocol::lease::VOID_BEFORE_END;

use super::{Core, Decision, Sender};
use crate::journal::Millis;
use crate::state::{AttemptKey, Ownership};

impl Core {
    fn is_exclusive(&self, key: AttemptKey) -> bool {
        self.state.runs[&key.run].planned(key.step).spec.exclusive
    }

    /// Sends `go`, which permits a worker to start the exclusive attempt that it has just reported. Also renews the
    /// worker's lease, counted from when the worker sent its report.
    pub(super) fn send_go(&mut self, sender: Sender, key: AttemptKey, out: &mut Decision) {
        let cancelled = self.attempt_cancelled_by(key).is_some();
        if !self.is_exclusive(key) || cancelled || self.state.attempt(key).started_at.is_some() {
            return;
        }
        self.fleet.heard_now(sender.worker);
        Self::reply(sender, Control::Go { claim: self.state.attempt_id(key) }, out);
    }

    /// Repeats `go` (the permission to start) for an attempt that a heartbeat lists as preparing, unless it would
    /// arrive too late.
    pub(super) fn repeat_go(&mut self, sender: Sender, key: AttemptKey, now: Millis, out: &mut Decision) {
        let lease_ms = u64::from(self.config.lease_ticks) * 1000;
        let void_ms = lease_ms.saturating_sub(u64::try_from(VOID_BEFORE_END.as_millis()).unwrap_or(u64::MAX));
        if self.state.attempt(key).accepted_at.is_some_and(|at| now.saturating_sub(at) < void_ms) {
            self.send_go(sender, key, out);
        }
    }

    /// Tells a worker with exclusive attempts that its heartbeat renewed the lease.
    pub(super) fn confirm_lease(&self, sender: Sender, heartbeat: &Heartbeat, out: &mut Decision) {
        let running = heartbeat.attempts.iter().filter(|record| !matches!(record.phase, Phase::Finished(_)));
        let exclusive = running.filter(|record| match self.state.ownership(sender.worker, &record.claim) {
            Ownership::Owner(key) => self.is_exclusive(key),
            Ownership::Unknown | Ownership::Unowned(_) | Ownership::Finished(_) | Ownership::Stale => false,
        });
        let claims: Vec<_> = exclusive.map(|record| record.claim.clone()).collect();
        if !claims.is_empty() {
            Self::reply(sender, Control::Heard { stamp_ms: heartbeat.stamp_ms, claims }, out);
        }
    }
}
