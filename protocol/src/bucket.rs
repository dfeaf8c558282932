//! How a worker moves a large blob to or from S3 itself, with addresses that a coordinator has signed (P38).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::BlobHash;
use crate::secret::SecretValue;

/// The content of the object that a worker reads to find out whether it reaches the bucket.
pub const PROBE_CONTENT: &str = "Longshore's workers read this object to find out whether they reach the bucket.\n";

/// A presigned S3 URL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SignedAddress {
    /// The URL allows one kind of request for one object, for ten minutes. It needs no other credential.
    pub url: SecretValue,
}

/// The response to `GET /v1/bucket`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BucketOffer {
    /// The address of a small object with a fixed content, with which a worker tests its way to the bucket.
    pub probe: SignedAddress,
    /// Whether the bucket takes uploads from workers too.
    pub takes_uploads: bool,
}

/// The body of `POST /v1/blobs/uploads`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UploadRequest {
    /// The hash of the content.
    pub blob: BlobHash,
    /// The size of the content.
    pub bytes: u64,
    /// The tenant whose step produced the blob. A snapshot layer belongs to no tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made_by: Option<String>,
}

/// What the worker has to do next for an upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum UploadState {
    /// The worker sends the parts to S3, and then completes the upload.
    Open {
        /// The upload's id.
        upload: String,
        /// The size of each part but the last.
        part_bytes: u64,
    },
    /// The blob is stored.
    Stored,
    /// The worker must send the blob to the coordinator, with `PUT /v1/blobs/{hash}`.
    Declined,
}

/// The body of `POST /v1/blobs/uploads/{upload}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UploadedParts {
    /// The `ETag` header that S3 has returned for each part, in the order of the parts.
    pub etags: Vec<String>,
}
