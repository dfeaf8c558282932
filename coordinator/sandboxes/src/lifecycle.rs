//! Everything that can happen to a sandbox, as pure functions. Every change of state goes through [`next`].
//!
//! A sandbox gets its record when its container has started, so its [first state](first_state) is `Running`. `Stopped`
//! means paused with its processes, and `Stored` means paused with only its files. A dash marks an event that is
//! refused.
//!
//! | event         | cause                                              | `Running` | `Stopped` | `Stored`  | `Ended` |
//! |---------------|----------------------------------------------------|-----------|-----------|-----------|---------|
//! | `RunFor`      | a client sets the timeout, or resumes the sandbox  | `Running` | `Running` | -         | -       |
//! | `Restart`     | a client resumes the sandbox in a new container    | -         | -         | `Running` | -       |
//! | `Pause`       | a client pauses the sandbox                        | `Stopped` | -         | -         | -       |
//! | `AutoPause`   | the supervisor paused the sandbox at its timeout   | `Stopped` | -         | -         | -       |
//! | `StoreFiles`  | a paused sandbox gives up its container            | `Stored`  | `Stored`  | -         | -       |
//! | `End`         | a kill, a timeout, a failure or a lost worker      | `Ended`   | `Ended`   | `Ended`   | -       |
//! | `ClockJumped` | the coordinator's clock jumped                     | `Running` | `Stopped` | `Stored`  | `Ended` |
//!
//! Time alone makes these events [due]:
//!
//! | state               | when                                         | event                          |
//! |---------------------|----------------------------------------------|--------------------------------|
//! | `Running`           | 2 s after the timeout, with `OnTimeout::End` | `End`                          |
//! | `Running`           | at the timeout, with `Pause` or `Doze`       | `AutoPause`                    |
//! | `Running`           | at the timeout, with `Store`                 | `AutoPause`, then `StoreFiles` |
//! | `Stopped`           | 24 hours after the pause                     | `StoreFiles`                   |
//! | `Stopped`, `Stored` | after the retention time (7 days by default) | `End`                          |
//!
//! The supervisor in the container enforces the timeout, so a record can still say `Running` shortly after the timeout.
//! Clients already see such a sandbox as paused or ended ([`Record::phase`]). With `OnTimeout::Doze`, any call resumes
//! a paused sandbox. The record of an ended sandbox is forgotten after 15 minutes.

use longshore_core::journal::Millis;
use longshore_documents::sandboxes::SandboxState::{self, Ended, Running, Stopped, Stored};
use longshore_documents::sandboxes::{Ending, OnTimeout, Phase, Place, Record};
use longshore_protocol::features::KeptFiles;
use longshore_supervisor::calls::Settings;

use crate::error::SandboxError;

/// How long after a timeout the leader waits for the supervisor to end the sandbox, before it does so itself.
const LATE_MS: Millis = 2000;

/// How long a paused sandbox keeps its processes if nothing needs its memory sooner.
const STOPPED_MS_MAX: Millis = 24 * 60 * 60 * 1000;

/// Something that changes the state of a sandbox.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// The sandbox runs in its current container for `timeout_ms` from now.
    RunFor { timeout_ms: Millis },
    /// A new container has started from the stored files.
    Restart { place: Place, timeout_ms: Millis },
    /// A client pauses the sandbox now.
    Pause,
    /// The supervisor paused the sandbox at its timeout.
    AutoPause,
    /// The sandbox's files have been saved to a snapshot, and its container will be deleted. There are four causes: a
    /// deadline passes, a client pauses the sandbox without keeping its memory, a client resumes it with `reboot`, or
    /// another sandbox needs the memory.
    StoreFiles(KeptFiles),
    /// The sandbox ends for good.
    End(Ending),
    /// The wall clock has jumped. The timestamp in the sandbox's state moves by the same amount, so that the sandbox
    /// keeps its remaining time.
    ClockJumped { by_ms: i64 },
}

/// What the leader must do to a sandbox because time has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    AutoPause,
    AutoPauseAndStoreFiles,
    StoreFiles,
    End,
}

/// The state of a new sandbox whose container has just started.
pub(crate) fn first_state(place: Place, timeout_ms: Millis, now: Millis) -> SandboxState {
    Running { place, times_out_at_ms: now + timeout_ms }
}

/// Returns the record after `event`, or an error if the sandbox's state does not allow the event.
pub(crate) fn next(record: &Record, event: Event, now: Millis) -> Result<Record, SandboxError> {
    let mut next = record.clone();
    next.state = match (next.state, event) {
        (Running { place, .. } | Stopped { place, .. }, Event::RunFor { timeout_ms }) => {
            // Do not store a timeout of 0. When a later call resumes the sandbox automatically, the stored timeout
            // applies again, so the call would have no time to run.
            if timeout_ms > 0 {
                next.timeout_ms = timeout_ms;
            }
            // If this event resumes a paused sandbox, clear `lost_processes`, because the processes have survived this
            // pause.
            next.lost_processes &= record.phase(now) == Phase::Running;
            Running { place, times_out_at_ms: now + timeout_ms }
        }
        (Stored { .. }, Event::Restart { place, timeout_ms }) => {
            next.timeout_ms = timeout_ms;
            Running { place, times_out_at_ms: now + timeout_ms }
        }
        (Running { place, .. }, Event::Pause) => Stopped { place, paused_at_ms: now },
        (Running { place, times_out_at_ms }, Event::AutoPause) => Stopped { place, paused_at_ms: times_out_at_ms },
        // Accept `Running` too. The record still has that state if a client reboots the sandbox before `AutoPause` was
        // recorded.
        (Running { times_out_at_ms: paused_at_ms, .. } | Stopped { paused_at_ms, .. }, Event::StoreFiles(files)) => {
            next.lost_processes = true;
            Stored { files, paused_at_ms }
        }
        (Running { .. } | Stopped { .. } | Stored { .. }, Event::End(ending)) => {
            // Clear the settings, because the environment variables might contain secrets.
            next.settings = Settings::default();
            next.container.equipment.startups.fill_with(Default::default);
            Ended { ending, ended_at_ms: now }
        }
        (mut state, Event::ClockJumped { by_ms }) => {
            let (Running { times_out_at_ms: time, .. }
            | Stopped { paused_at_ms: time, .. }
            | Stored { paused_at_ms: time, .. }
            | Ended { ended_at_ms: time, .. }) = &mut state;
            *time = time.saturating_add_signed(by_ms);
            state
        }
        _ => return Err(SandboxError::unusable(record)),
    };
    Ok(next)
}

/// Limits a record of an earlier leader to its timeout, counted from `now`. More time can be left only if the clock was
/// set back between the two terms, when nobody could see it jump.
pub(crate) fn take_over(record: &mut Record, now: Millis) {
    if let Running { times_out_at_ms, .. } = &mut record.state {
        *times_out_at_ms = (now + record.timeout_ms).min(*times_out_at_ms);
    }
}

/// The earliest time at which something can be [due], or at which the record is forgotten.
pub(crate) fn next_deadline(record: &Record) -> Millis {
    match record.state {
        Running { times_out_at_ms, .. } => times_out_at_ms,
        Stopped { paused_at_ms, .. } if record.container.equipment.fits_a_snapshot() => {
            paused_at_ms + record.paused_ms_max().min(STOPPED_MS_MAX)
        }
        Stopped { paused_at_ms, .. } | Stored { paused_at_ms, .. } => paused_at_ms + record.paused_ms_max(),
        Ended { ended_at_ms, .. } => record.forgotten_at_ms().unwrap_or(ended_at_ms),
    }
}

/// Returns the action, if any, that a sandbox needs because one of its deadlines has passed by `now`.
pub(crate) fn due(record: &Record, now: Millis) -> Option<Due> {
    match record.state {
        Running { times_out_at_ms, .. } if now >= times_out_at_ms => match record.on_timeout {
            OnTimeout::End => (now >= times_out_at_ms + LATE_MS).then_some(Due::End),
            OnTimeout::Pause | OnTimeout::Doze => Some(Due::AutoPause),
            OnTimeout::Store => Some(Due::AutoPauseAndStoreFiles),
        },
        Stopped { paused_at_ms, .. } | Stored { paused_at_ms, .. } if now >= paused_at_ms + record.paused_ms_max() => {
            Some(Due::End)
        }
        Stopped { paused_at_ms, .. } if now >= paused_at_ms + STOPPED_MS_MAX => {
            record.container.equipment.fits_a_snapshot().then_some(Due::StoreFiles)
        }
        Running { .. } | Stopped { .. } | Stored { .. } | Ended { .. } => None,
    }
}

#[cfg(test)]
mod tests;
