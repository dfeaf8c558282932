//! Stores the events of a repository, which the code calls *triggers*. An event moves through these states:
//!
//! ```text
//!   queued ──▶ done
//!    │  ▲       ▲
//!    ▼  │       │ a newer commit, or the pull request was closed
//!   waiting ────┘
//!     approval
//! ```
//!
//! If an event is done because the policy refused it, an approval queues it again.

use longshore_core::journal::Millis;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::{Collection, DocumentChanges, Kind, StringKeyed};
use longshore_wire::repositories::trigger::{Pull, Trigger, TriggerState};
use uuid::Uuid;

/// How long a finished event is kept, so that the links in commit statuses keep working.
const KEEP_MS: Millis = 90 * 24 * 60 * 60 * 1000;

/// Saves an event in the event log and in the collection that matches its current state. Deletes the event from the
/// collections for the other states.
pub fn save_trigger(trigger: &Trigger, repository: &str, changes: &mut DocumentChanges) {
    let key = TriggerKey { repository, event: trigger.id };
    let is_queued = trigger.state == TriggerState::Queued;
    changes.extend(if is_queued { DueTriggers::put(key, trigger, None) } else { DueTriggers::delete(key) });
    if let Some(Pull { number, .. }) = trigger.pull {
        let key = WaitingKey { repository, commit: &trigger.commit, pull: number };
        let takes_approval = trigger.state == TriggerState::Waiting || trigger.refused;
        changes.extend(if takes_approval {
            WaitingTriggers::put(key, trigger, None)
        } else {
            WaitingTriggers::delete(key)
        });
    }
    let expires = (trigger.state == TriggerState::Done).then(|| wall_ms() + KEEP_MS);
    changes.extend(TriggerLog::put(key, trigger, expires));
}

/// Identifies an event.
#[derive(Clone, Copy)]
pub struct TriggerKey<'a> {
    /// The repository's id.
    pub repository: &'a str,
    /// The event's id.
    pub event: Uuid,
}

/// All events of each repository, newest first.
pub struct TriggerLog;

impl Collection for TriggerLog {
    const KIND: Kind = Kind::Trigger;
    type Value = Trigger;
    type Key<'a> = TriggerKey<'a>;

    fn id(key: TriggerKey<'_>) -> String {
        format!("{}/{:032x}", key.repository, !key.event.as_u128())
    }
}

/// Each repository's queue of events whose runs have yet to be started.
pub struct DueTriggers;

impl Collection for DueTriggers {
    const KIND: Kind = Kind::DueTrigger;
    type Value = Trigger;
    type Key<'a> = TriggerKey<'a>;

    fn id(key: TriggerKey<'_>) -> String {
        format!("{}/{}", key.repository, key.event.simple())
    }
}

/// Identifies an event that can be approved.
#[derive(Clone, Copy)]
pub struct WaitingKey<'a> {
    /// The repository's id.
    pub repository: &'a str,
    /// The commit's full id.
    pub commit: &'a str,
    /// The pull request's number.
    pub pull: u64,
}

/// The events that are waiting for approval, or that the policy has refused.
pub struct WaitingTriggers;

impl Collection for WaitingTriggers {
    const KIND: Kind = Kind::WaitingTrigger;
    type Value = Trigger;
    type Key<'a> = WaitingKey<'a>;

    fn id(key: WaitingKey<'_>) -> String {
        format!("{}/{}", Self::prefix(key.repository, key.commit), key.pull)
    }
}

impl WaitingTriggers {
    /// The prefix of the ids of one commit's events.
    pub fn prefix(repository: &str, commit: &str) -> String {
        format!("{repository}/{commit}")
    }
}

/// The last [`Trigger::order`] that each repository has assigned, by the repository's id.
pub struct EventOrders;

impl StringKeyed for EventOrders {
    const KIND: Kind = Kind::EventOrder;
    type Value = u64;
}
