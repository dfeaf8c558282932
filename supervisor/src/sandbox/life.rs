//! Tracks when a sandbox expires, and whether its processes are paused.

use std::rc::Rc;

use longshore_supervisor::calls::UNCLAIMED_MS;

use super::tree::Stopped;
use crate::authorities::Authorities;
use crate::sys;

pub(super) struct Life {
    /// When the sandbox expires. `None` while it is paused.
    until_ms: Option<u64>,
    /// Whether the sandbox pauses instead of ending when it expires.
    pauses: bool,
    /// Whether a caller is keeping the sandbox's processes stopped for a snapshot.
    is_held: bool,
    /// The record of the stopped processes. INVARIANT: set while the sandbox is paused, or stopped for a snapshot.
    stopped: Option<Stopped>,
    /// The operator's CA certificates. Their sudoers rule is removed while the processes are stopped, so that it does
    /// not end up in a snapshot.
    authorities: Option<Rc<Authorities>>,
}

impl Life {
    pub(super) fn new(now_ms: u64, authorities: Option<Rc<Authorities>>) -> Self {
        Self { until_ms: Some(now_ms + UNCLAIMED_MS), pauses: false, is_held: false, stopped: None, authorities }
    }

    pub(super) fn deadline_ms(&self) -> Option<u64> {
        self.until_ms
    }

    pub(super) fn is_over(&self, now_ms: u64) -> bool {
        !self.pauses && self.until_ms.is_some_and(|until| now_ms >= until)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.until_ms.is_none()
    }

    pub(super) fn is_held(&self) -> bool {
        self.is_held
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stopped.is_some()
    }

    pub(super) fn advance(&mut self, now_ms: u64) {
        if self.pauses && self.until_ms.is_some_and(|until| now_ms >= until) {
            self.pause();
        }
        // Send SIGSTOP again while the sandbox is paused, because a process may have been woken by one of its own
        // timers.
        if self.is_stopped() {
            sys::signal_all(libc::SIGSTOP);
        }
    }

    pub(super) fn run_until(&mut self, until_ms: u64, pauses: bool) {
        self.until_ms = Some(until_ms);
        self.pauses = pauses;
        self.apply();
    }

    pub(super) fn pause(&mut self) {
        self.until_ms = None;
        self.apply();
    }

    pub(super) fn hold(&mut self, is_held: bool) {
        self.is_held = is_held;
        self.apply();
    }

    fn apply(&mut self) {
        if self.is_paused() || self.is_held {
            self.stopped.get_or_insert_with(Stopped::all);
            if let Some(authorities) = &self.authorities {
                authorities.sudo.withdraw();
            }
        } else if let Some(stopped) = self.stopped.take() {
            if let Some(authorities) = &self.authorities {
                authorities.sudo.restore();
            }
            stopped.resume();
        }
    }
}
