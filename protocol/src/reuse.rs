//! Whether a row ran in a container that existed, and why not.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where an attempt's container came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ContainerUse {
    /// It ran in its parent's container, or in one that was reset after a sibling.
    Reused,
    /// No container with its files was waiting.
    NoneWaiting,
    /// The step has `fresh: true`.
    Fresh,
    /// A name from a later version.
    #[serde(other)]
    Unknown,
}

impl ContainerUse {
    /// Why the container was new, for people. `None` if it was reused.
    pub fn why_new(self) -> Option<&'static str> {
        match self {
            Self::Reused => None,
            Self::NoneWaiting => Some("no container with the same files was waiting"),
            Self::Fresh => Some("the step has `fresh: true`"),
            Self::Unknown => Some("a reason that this version does not know"),
        }
    }
}
