//! OCI content digests.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

const PREFIX: &str = "sha256:";

/// An OCI content digest. It is always `sha256:` and 64 hex digits, so it is safe in a path or a URL. The digest of a
/// layer's uncompressed tar is its *diff id*.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display)]
#[serde(try_from = "String")]
pub struct Digest(String);

impl Digest {
    /// The digest of these bytes.
    pub fn of(bytes: &[u8]) -> Self {
        Self::finish(Sha256::new_with_prefix(bytes))
    }

    /// The digest of what `hasher` has read.
    pub fn finish(hasher: Sha256) -> Self {
        let hash = hasher.finalize();
        let digits = hash.iter().flat_map(|byte| [byte >> 4, byte & 15]);
        Self(PREFIX.chars().chain(digits.filter_map(|digit| char::from_digit(digit.into(), 16))).collect())
    }

    /// The hex digits, without the algorithm's name.
    pub fn hex(&self) -> &str {
        &self.0[PREFIX.len()..]
    }

    /// The *chain id* of each layer, which identifies the layer together with all layers below it. Engines store layers
    /// under their chain ids.
    pub fn chain(layers: &[Self]) -> Vec<Self> {
        let mut chain: Vec<Self> = Vec::with_capacity(layers.len());
        for layer in layers {
            let id = chain.last().map(|below| Self::of(format!("{below} {layer}").as_bytes()));
            chain.push(id.unwrap_or_else(|| layer.clone()));
        }
        chain
    }

    /// How many of their lowest layers two images share.
    pub fn shared(one: &[Self], other: &[Self]) -> usize {
        one.iter().zip(other).take_while(|(one, other)| one == other).count()
    }
}

impl TryFrom<String> for Digest {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let is_hex = |hex: &str| hex.len() == 64 && hex.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
        if text.strip_prefix(PREFIX).is_some_and(is_hex) {
            Ok(Self(text))
        } else {
            Err(format!("{text:?} is not a digest (sha256: and 64 hex digits)"))
        }
    }
}
