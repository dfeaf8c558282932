//! The body of an error response.

use longshore_pipeline::StepBreach;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The body of every response that is not 2xx: problem details as in RFC 9457.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// The problem type, which is always `about:blank`. Programs should check `error.code` instead.
    #[serde(rename = "type")]
    pub kind: String,
    /// The reason phrase of the HTTP status, such as `Not Found`.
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
    /// The `Content-Type` of an error response.
    pub const MEDIA_TYPE: &str = "application/problem+json";
}

/// The part of an error response that coordinators of every version send.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorBody {
    /// The error.
    pub error: ErrorDetail,
}

/// An error, for programs and for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorDetail {
    /// A stable, machine-readable error code, such as `not_found`.
    pub code: String,
    /// A human-readable message.
    pub message: String,
    /// How to fix the error, if that is known.
    pub hint: Option<String>,
    /// The policy violations, if `code` is `policy_breach`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub breaches: Vec<StepBreach>,
}
