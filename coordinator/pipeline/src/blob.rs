//! How a pipeline names stored bytes.

use longshore_protocol::BlobHash;

/// A blob: its hash and its size in bytes.
pub type Blob = (BlobHash, u64);
