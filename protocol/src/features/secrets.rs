//! The secrets that a step asks for. [`secret`](crate::secret) encrypts their values.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A secret that a step gets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretUse {
    /// The secret's name among the tenant's secrets. It is also the name of the environment variable, unless `env` or
    /// `file` is set.
    pub name: String,
    /// The name of the variable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub env: Option<String>,
    /// The absolute path at which the command reads the secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
}

impl SecretUse {
    /// The name under which the command gets the secret.
    pub fn variable(&self) -> &str {
        self.env.as_ref().unwrap_or(&self.name)
    }
}
