//! How a worker proves who it is (P33): it shows its token and its key over HTTP, and gets a pass that only that key opens.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::PoolName;
use crate::policy::PoolRules;
use crate::secret::{PublicKey, Sealed};

/// The header in which a worker sends its pass, beside its token.
pub const PASS_HEADER: &str = "longshore-pass";

/// The body of `POST /v1/workers/{worker}/pass`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PassRequest {
    /// The key in the worker's `hello`.
    pub key: PublicKey,
    /// Its pool.
    pub pool: PoolName,
}

/// The answer to that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PassAnswer {
    /// A text, sealed to the key. `None` from a coordinator that asks for no token.
    pub pass: Option<Sealed>,
    /// What the policy allows in its pool. `None`: everything.
    pub rules: Option<PoolRules>,
}
