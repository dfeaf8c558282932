//! The hash types that identify blobs, images and cache keys.

use std::str::FromStr;

use derive_more::{Display, Into};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::ids::{Attempt, ExecutionId, Fence, InvalidName};

/// A blob: its hash and its size in bytes.
pub type Blob = (BlobHash, u64);

/// The blake3 hash of a blob's bytes, 64 hex digits.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, Display, Into)]
#[serde(try_from = "String", into = "String")]
pub struct BlobHash(String);

impl BlobHash {
    /// The hash of these bytes.
    pub fn of(bytes: &[u8]) -> Self {
        Self(blake3::hash(bytes).to_hex().to_string())
    }

    /// The hash of all bytes that an incremental hasher has seen.
    pub fn finish(hasher: &blake3::Hasher) -> Self {
        Self(hasher.finalize().to_hex().to_string())
    }

    /// The hash as 64 hex digits.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for BlobHash {
    type Error = InvalidName;

    fn try_from(text: String) -> Result<Self, InvalidName> {
        if text.len() == 64 && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f')) {
            Ok(Self(text))
        } else {
            Err(InvalidName { what: "blob hash (64 lower-case hex digits)", text, len_max: 64 })
        }
    }
}

impl FromStr for BlobHash {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        Self::try_from(text.to_owned())
    }
}

/// The hash of an image's layers and configuration, 32 hex digits. Two Docker Engines may give one image different ids;
/// this hash is the same on both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, Display)]
#[serde(transparent)]
#[display("{}", _0.simple())]
pub struct ImageHash(
    #[serde(with = "uuid::serde::simple")]
    #[schemars(with = "String")]
    Uuid,
);

impl ImageHash {
    /// Hashes the Docker Engine's description of an image. Equal images must have byte-identical descriptions.
    pub fn of(description: &[u8]) -> Self {
        let hash = blake3::hash(description);
        Self(Uuid::from_slice(&hash.as_bytes()[..16]).expect("a UUID has 16 bytes"))
    }

    /// Parses the hex form that `Display` writes.
    pub fn from_hex(text: &str) -> Option<Self> {
        Uuid::try_parse(text).ok().map(Self)
    }

    /// A substitute hash for an image that can no longer be determined. It differs from every other image hash.
    pub fn unknown(fence: &Fence) -> Self {
        Self::of(format!("unknown {fence}").as_bytes())
    }
}

/// The hash of a [`Recipe`](crate::cache::Recipe): 40 hex digits.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Display)]
#[serde(transparent)]
pub struct RecipeHash(String);

impl RecipeHash {
    /// The hash of a recipe's JSON.
    pub(crate) fn of(recipe: &[u8]) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(b"longshore recipe 1");
        hasher.update(recipe);
        Self(hasher.finalize().to_hex()[..40].to_owned())
    }

    /// Extends the cache key with the hash of data that was not known when the run was submitted: the step's input
    /// files, or other steps' output values that its command uses.
    #[must_use]
    pub fn with(&self, later: &BlobHash) -> Self {
        Self::of(format!("{self} {later}").as_bytes())
    }

    /// Derives a hash that is unique to one attempt, to name that attempt's snapshot. Two attempts with the same cache
    /// key may write different files, and a snapshot name must mean the same files on every host.
    #[must_use]
    pub fn of_attempt(&self, execution: ExecutionId, attempt: Attempt) -> Self {
        Self::of(format!("{self} {execution} {attempt}").as_bytes())
    }
}
