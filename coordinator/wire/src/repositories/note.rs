//! Problems that are shown with a repository.

use longshore_core::journal::Millis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How long something that has happened is shown.
pub const SHOWN_MS: Millis = 24 * 60 * 60 * 1000;

/// One thing that went wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Note {
    /// What it is about.
    pub topic: Topic,
    /// For people.
    pub message: String,
    /// When, or since when, in milliseconds since the Unix epoch.
    pub at_ms: Millis,
    /// Whether it holds up runs or statuses until it is over. Then it is removed; the others are after a day.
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
    /// The forge takes no statuses.
    Statuses,
    /// A delivery had a wrong signature.
    Signature,
    /// A delivery came again.
    Replay,
    /// A delivery was too large, could not be read or acted on, or did not arrive.
    Delivery,
    /// A branch or a tag was deleted.
    Deleted,
    /// A branch or a tag has lost commits.
    ForcePush,
    /// A commit was gone when it was needed.
    Gone,
    /// The forge will never take one status.
    Refused,
}

impl Topic {
    pub fn lasts(self) -> bool {
        matches!(self, Self::Fetch | Self::Start | Self::Statuses)
    }
}

impl Note {
    /// The store removes documents only some time after their end.
    pub fn is_current(&self, now: Millis) -> bool {
        self.lasts || now < self.at_ms + SHOWN_MS
    }
}
