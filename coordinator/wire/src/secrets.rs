//! Responses about secrets. None contains a value.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::repositories::secret_rule::SecretRule;

/// The response to `GET /v1/secrets`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretList {
    /// The secrets, sorted by name.
    pub secrets: Vec<SecretInfo>,
}

/// A secret without its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretInfo {
    /// The secret's name.
    pub name: String,
    /// When the secret was last set, in milliseconds since the Unix epoch.
    pub set_at_ms: u64,
    /// The branches and tags to which the secret is limited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only: Option<SecretRule>,
}
