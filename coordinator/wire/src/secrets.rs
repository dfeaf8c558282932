//! Responses about secrets. None contains a value.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::repositories::secret_rule::SecretRule;

/// The response to `GET /v1/secrets`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretList {
    /// Sorted by name.
    pub secrets: Vec<SecretInfo>,
}

/// A secret without its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretInfo {
    /// Its name.
    pub name: String,
    /// When it was set last, in milliseconds since the Unix epoch.
    pub set_at_ms: u64,
    /// The branches and tags that it is limited to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only: Option<SecretRule>,
}
