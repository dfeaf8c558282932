//! Problems that are shown with a repository.

use longshore_core::journal::Millis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How long a note about a one-time problem is shown.
pub const SHOWN_MS: Millis = 24 * 60 * 60 * 1000;

/// A problem with a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Note {
    /// What the note is about.
    pub topic: Topic,
    /// A human-readable message.
    pub message: String,
    /// When the problem happened or began, in milliseconds since the Unix epoch.
    pub at_ms: Millis,
    /// Whether the problem blocks runs or commit statuses. Such a note is removed when the problem is resolved. Other
    /// notes are removed after a day.
    pub lasts: bool,
}

/// What a note is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
pub enum Topic {
    /// The repository cannot be read.
    Fetch,
    /// The runs of an event cannot start.
    Start,
    /// The Git host is not accepting commit statuses.
    Statuses,
    /// A webhook delivery had a wrong signature.
    Signature,
    /// A webhook delivery was received more than once.
    Replay,
    /// A webhook delivery was too large, could not be read or acted on, or did not arrive.
    Delivery,
    /// A branch or a tag was deleted.
    Deleted,
    /// A force push has removed commits from a branch or a tag.
    ForcePush,
    /// A commit was gone when it was needed.
    Gone,
    /// The Git host has permanently rejected a commit status.
    Refused,
}

impl Topic {
    /// Whether a note on this topic stays until the problem is resolved.
    pub fn lasts(self) -> bool {
        matches!(self, Self::Fetch | Self::Start | Self::Statuses)
    }
}

impl Note {
    /// Whether the note should still be shown. The store deletes a document only some time after it expires.
    pub fn is_current(&self, now: Millis) -> bool {
        self.lasts || now < self.at_ms + SHOWN_MS
    }
}
