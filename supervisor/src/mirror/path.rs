//! The name of a file in a tree.

use std::fmt;
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

/// A path below a tree's root. The root's own path is empty. A directory sorts before its contents. In JSON the path is
/// in base64, because names need not be UTF-8.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct RelativePath(
    /// INVARIANT: no component is empty, `.` or `..`.
    pub(super) Vec<u8>,
);

impl RelativePath {
    /// Returns `None` if a component is empty, `.` or `..`.
    pub fn new(bytes: Vec<u8>) -> Option<Self> {
        let path = Self(bytes);
        let is_plain = path.is_root() || path.components().all(|name| !matches!(name, b"" | b"." | b".."));
        is_plain.then_some(path)
    }

    /// The components, joined by slashes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Whether this is the tree's root.
    pub fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    /// The directory that holds this path. `None` for the root.
    pub fn parent(&self) -> Option<Self> {
        let end = self.0.iter().rposition(|byte| *byte == b'/').unwrap_or(0);
        (!self.is_root()).then(|| Self(self.0[..end].to_vec()))
    }

    /// The directories above this path, the nearest first.
    pub fn ancestors(&self) -> impl Iterator<Item = Self> + use<> {
        std::iter::successors(self.parent(), Self::parent)
    }

    /// The range in which exactly the paths below this one sort. Its bounds name no files.
    pub fn descendants(&self) -> Range<Self> {
        // A name has no zero byte, and at most 255 bytes. `0` is the byte after `/`.
        if self.is_root() {
            return Self(vec![0])..Self(vec![u8::MAX; 256]);
        }
        Self([&self.0[..], b"/"].concat())..Self([&self.0[..], b"0"].concat())
    }

    pub(super) fn components(&self) -> impl DoubleEndedIterator<Item = &[u8]> {
        self.0.split(|byte| *byte == b'/')
    }
}

/// Quotes the path, and escapes control characters, because a container chooses the names.
impl fmt::Display for RelativePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = String::from_utf8_lossy(if self.is_root() { b"." } else { &self.0 });
        write!(f, "`{}`", text.escape_debug())
    }
}

impl TryFrom<String> for RelativePath {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        STANDARD.decode(text).ok().and_then(Self::new).ok_or("not a path below the root")
    }
}

impl From<RelativePath> for String {
    fn from(path: RelativePath) -> Self {
        STANDARD.encode(path.0)
    }
}
