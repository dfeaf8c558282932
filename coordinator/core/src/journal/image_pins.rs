//! The stored pins of a run whose rows name their images (P24). The core keeps only the pins of open rows in memory.

use serde::{Deserialize, Serialize};

use super::cache::ResolvedImage;

/// What one image name means in one run. Added in format 13.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImagePin {
    /// The image.
    pub found: ResolvedImage,
    /// Whether a finished row may have run on the image.
    pub is_used: bool,
}

/// A change that the core wants to make to an [`ImagePin`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PinChange {
    /// A worker has resolved the name.
    Resolved(ResolvedImage),
    /// A row that may have run on this image has finished.
    Used(ResolvedImage),
    /// No host can get the image, and no step in memory has used it.
    GivenUp,
}

impl PinChange {
    /// The pin after this change. `None` means that the name is not pinned.
    pub fn apply(self, pin: Option<ImagePin>) -> Option<ImagePin> {
        match self {
            Self::Resolved(found) => pin.or(Some(ImagePin { found, is_used: false })),
            Self::Used(found) => Some(ImagePin { found: pin.map_or(found, |pin| pin.found), is_used: true }),
            Self::GivenUp => pin.filter(|pin| pin.is_used),
        }
    }
}
