//! One event of a repository.
//!
//! ```text
//!   queued ──▶ done
//!    │  ▲       ▲
//!    ▼  │       │ a newer commit, or the pull request was closed
//!   waiting ────┘
//!     approval
//! ```
//!
//! An approval also queues an event again that is done because the policy has refused it.

use longshore_core::journal::Millis;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::{Document, DocumentChanges, Kind};
use longshore_wire::repositories::trigger::{Pull, Trigger, TriggerState};

/// The link of a status leads to it for so long after it is done.
const KEEP_MS: Millis = 90 * 24 * 60 * 60 * 1000;

/// Writes it to the log and to the list of its state, and removes it from the others.
pub fn save_trigger(trigger: &Trigger, repository: &str, changes: &mut DocumentChanges) {
    let copy_if = |is_listed: bool| is_listed.then(|| Document::of(trigger, None));
    let is_queued = trigger.state == TriggerState::Queued;
    changes.insert((Kind::DueTrigger, format!("{repository}/{}", trigger.id.simple())), copy_if(is_queued));
    if let Some(Pull { number, .. }) = trigger.pull {
        let id = format!("{}/{number}", Trigger::waiting_prefix(repository, &trigger.commit));
        let takes_approval = trigger.state == TriggerState::Waiting || trigger.refused;
        changes.insert((Kind::WaitingTrigger, id), copy_if(takes_approval));
    }
    let expires = (trigger.state == TriggerState::Done).then(|| wall_ms() + KEEP_MS);
    changes.insert((Kind::Trigger, Trigger::id_in_log(repository, trigger.id)), Some(Document::of(trigger, expires)));
}
