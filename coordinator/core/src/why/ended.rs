//! Explains for `longshore why` how an attempt ended, and which retry limit the attempt counts against.

use longshore_protocol::event::AttemptResult;
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::{Attempt, Outcome, WorkerId};

use super::{Charge, words};
use crate::journal::End;

/// Failures that count against no retry limit.
const FREE: [InfraCause; 5] = [
    InfraCause::HandedBack,
    InfraCause::GoVoid,
    InfraCause::SnapshotLost,
    InfraCause::Lineage,
    InfraCause::RateLimited,
];

/// Which retry limit the end of an attempt counts against. `None` if it needs no retry.
pub(super) fn charge(end: &End) -> Option<Charge> {
    match end {
        End::Finished(AttemptResult { outcome, .. }) => match outcome {
            outcome if outcome.cause().is_some_and(|cause| FREE.contains(&cause)) => Some(Charge::Nobody),
            outcome if outcome.is_infra() => Some(Charge::Fleet),
            outcome if outcome.is_users_failure() => Some(Charge::User),
            _ => None,
        },
        End::Lost { .. } | End::Expired { .. } => Some(Charge::Fleet),
        End::Unanswered { .. } => Some(Charge::User),
        End::Gone { .. } => Some(Charge::Nobody),
        End::Withdrawn => None,
    }
}

/// Builds the sentence that says how an attempt ended. `after` is a phrase such as ` after 3 s` if the attempt's
/// command had started.
pub(super) fn sentence(end: &End, attempt: Attempt, owner: Option<&WorkerId>, after: &str) -> String {
    let on = owner.map_or_default(|owner| format!(" on {}", words::worker(owner)));
    let text = match end {
        End::Finished(AttemptResult { outcome, .. }) => finished(outcome, attempt, &on, after),
        End::Lost { reason } => format!("attempt {attempt}{on} was lost{after}: {reason}"),
        End::Gone { reason } => format!("no worker received attempt {attempt}: {reason}"),
        End::Expired { reason } => format!("attempt {attempt} expired: {reason}"),
        End::Unanswered { reason } => format!("attempt {attempt} failed: {reason}"),
        End::Withdrawn => format!("attempt {attempt} was cancelled before a worker claimed it"),
    };
    let charged = match charge(end) {
        Some(Charge::Fleet) => " (charged to the fleet)",
        Some(Charge::User) => " (charged to the step)",
        Some(Charge::Nobody) => " (charged to nobody)",
        None => "",
    };
    text + charged
}

fn finished(outcome: &Outcome, attempt: Attempt, on: &str, after: &str) -> String {
    match outcome.cause() {
        Some(InfraCause::HandedBack) => format!("attempt {attempt}{on} was handed back{after}: the worker shuts down"),
        Some(InfraCause::SnapshotLost) => format!("attempt {attempt}{on} did not find the files of its parent"),
        Some(InfraCause::Lineage) if on.is_empty() => "the files of its parent could not be rebuilt".to_owned(),
        _ => format!("attempt {attempt}{on} {}{after}", words::ended(outcome)),
    }
}
