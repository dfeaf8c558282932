//! How a blob is named and listed, in a directory and in a bucket.

use longshore_protocol::BlobHash;

/// A blob in a listing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Listed {
    /// Its size.
    pub bytes: u64,
    /// When it was last uploaded, or an upload found it, in milliseconds since the Unix epoch.
    pub uploaded_at_ms: u64,
}

pub(super) fn name(hash: &BlobHash) -> String {
    format!("{}/{hash}", &hash.as_str()[..2])
}
