//! The body of an error response.

use longshore_pipeline::StepBreach;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The body of every response that is not 2xx: problem details as in RFC 9457.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// Always `about:blank`: programs look at `error.code`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The name of the status.
    pub title: String,
    /// The HTTP status code.
    pub status: u16,
    /// The same as `error.message`.
    pub detail: String,
    /// The error.
    #[serde(flatten)]
    pub body: ErrorBody,
}

impl Problem {
    /// Its `Content-Type`.
    pub const MEDIA_TYPE: &str = "application/problem+json";
}

/// The part of a problem that coordinators of every version send.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorBody {
    /// The error.
    pub error: ErrorDetail,
}

/// An error, for programs and for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorDetail {
    /// For programs: a word that does not change, such as `not_found`.
    pub code: String,
    /// A human-readable message.
    pub message: String,
    /// What to do about it, if that is known.
    pub hint: Option<String>,
    /// With `policy_breach`: what the policy does not allow.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub breaches: Vec<StepBreach>,
}
