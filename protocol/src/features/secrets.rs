//! The secrets that a step asks for. [`secret`](crate::secret) encrypts their values.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::serialize::is_default;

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
    /// Where the value comes from.
    #[serde(default, skip_serializing_if = "is_default")]
    pub origin: SecretOrigin,
}

/// Where the value of a secret comes from. A coordinator before 0.5.0 knows only stored secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum SecretOrigin {
    /// The tenant has stored the value under the secret's name.
    #[default]
    Stored,
    /// The value is an ID token (OpenID Connect), which the coordinator signs for the attempt.
    IdToken {
        /// Who is to accept the token.
        audience: String,
        /// How long the token is valid after a worker has accepted the attempt, in milliseconds.
        lifetime_ms: u64,
    },
    /// A push logs in as its worker does. The value means nothing, but the worker gets it only if the policy allows this
    /// push.
    WorkerLogin,
}

impl SecretUse {
    /// Whether the tenant has stored the secret. The coordinator grants the others by where the run comes from.
    pub fn is_stored(&self) -> bool {
        self.origin == SecretOrigin::Stored
    }

    /// The name under which the command gets the secret.
    pub fn variable(&self) -> &str {
        self.env.as_ref().unwrap_or(&self.name)
    }
}
