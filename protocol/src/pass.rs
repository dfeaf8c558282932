//! How a worker proves its identity (P33). It presents its token and its public key over HTTP, and receives a *pass*
//! that only its private key can decrypt.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::PoolName;
use crate::policy::{DatasetGrants, PoolRules};
use crate::secret::{PublicKey, Sealed};

/// The header in which a worker sends its pass (the proof of its identity), in addition to its token.
pub const PASS_HEADER: &str = "longshore-pass";

/// The body of `POST /v1/workers/{worker}/pass`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PassRequest {
    /// The worker's public key, which it also sends in its `hello` event.
    pub key: PublicKey,
    /// The worker's pool.
    pub pool: PoolName,
}

/// The response to `POST /v1/workers/{worker}/pass`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PassAnswer {
    /// The pass, a string encrypted with the worker's public key. `None` if the coordinator does not require a token.
    pub pass: Option<Sealed>,
    /// What the policy allows in the worker's pool. `None` means that everything is allowed.
    pub rules: Option<PoolRules>,
    /// Who may read the shared data sets.
    #[serde(default, skip_serializing_if = "DatasetGrants::is_empty")]
    pub datasets: DatasetGrants,
}
