//! How long a fleet took to recover, and whether that is as promised.

use std::time::Instant;

use serde::{Deserialize, Serialize};

/// A test fails only if recovery takes this many times its limit, because the machine may be busy with other work.
pub(crate) const LENIENCE: f64 = 10.0;

/// At this load average or above, timings are unreliable. It is twice the core count of the smallest machine that runs
/// these tests.
const LOADED: f64 = 4.0;

/// The time that recovery took, counted from the end of the fault, or from the fault itself if it does not end.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Recovery {
    pub(crate) secs: f64,
    /// The machine's load average in the last minute.
    load: f64,
}

impl Recovery {
    /// Records a recovery that began at `then` and has just finished.
    pub(crate) fn since(then: Instant) -> Self {
        let secs = then.elapsed().as_secs_f64();
        let load = std::fs::read_to_string("/proc/loadavg").expect("the kernel reports its load");
        let load = load.split(' ').next().and_then(|minute| minute.parse().ok()).expect("a number");
        Self { secs, load }
    }

    /// Whether recovery took longer than promised.
    pub(crate) fn misses(&self, limit_secs: f64) -> bool {
        self.secs > limit_secs
    }

    /// Whether recovery took so long that a busy machine is no excuse.
    pub(crate) fn fails(&self, limit_secs: f64) -> bool {
        self.secs > limit_secs * LENIENCE
    }

    /// The seconds for the table, with a mark if they miss the limit, and the load average of a busy machine.
    pub(crate) fn text(&self, limit_secs: Option<f64>) -> String {
        let mark = if limit_secs.is_some_and(|limit| self.misses(limit)) { "!" } else { "" };
        let load = if self.load > LOADED { format!(" (load {:.1})", self.load) } else { String::new() };
        format!("{:.1}{mark}{load}", self.secs)
    }
}
