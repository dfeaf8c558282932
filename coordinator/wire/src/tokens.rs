//! API tokens and what they allow.

use std::collections::BTreeSet;
use std::str::FromStr;

use longshore_core::journal::Millis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::VariantArray as _;

/// A permission that a token can have.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    JsonSchema,
    strum::Display,
    strum::IntoStaticStr,
    strum::VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Scope {
    /// See the tenant's runs, logs and outputs, the workers and the metrics; sign in to the web UI.
    Read,
    /// Upload sources; submit, retry and pin runs; start a cleanup.
    Submit,
    /// Cancel runs and steps.
    Cancel,
    /// Set, list and remove the tenant's secrets.
    Secrets,
    /// Open a debug shell with the files of one of the tenant's steps.
    Debug,
    /// Create and use the tenant's sandboxes, and build their templates.
    Sandbox,
    /// Download and upload blobs and serve debug sessions and sandboxes, as a worker does.
    Worker,
    /// Do everything, including managing tokens and webhooks, draining workers, and accessing the runs of all tenants.
    Admin,
}

impl Scope {
    /// The scope's name, as written in JSON.
    pub fn word(self) -> &'static str {
        self.into()
    }
}

impl FromStr for Scope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let all = || Self::VARIANTS.iter().copied();
        let found = all().find(|scope| scope.word() == text.trim());
        found.ok_or_else(|| format!("the scopes are {}", all().map(Self::word).collect::<Vec<_>>().join(", ")))
    }
}

/// A token's tenant and scopes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Grant {
    /// The tenant whose runs the token can see. Runs that the token submits are charged to this tenant.
    pub tenant: String,
    /// The token's permissions.
    pub scopes: BTreeSet<Scope>,
}

impl Grant {
    /// Creates a grant of these scopes for a tenant.
    pub fn new(tenant: impl Into<String>, scopes: impl IntoIterator<Item = Scope>) -> Self {
        Self { tenant: tenant.into(), scopes: scopes.into_iter().collect() }
    }

    /// Whether the grant includes a scope. An admin can add any token, so it has every scope.
    pub fn allows(&self, scope: Scope) -> bool {
        self.scopes.contains(&scope) || self.scopes.contains(&Scope::Admin)
    }
}

/// A token without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenInfo {
    /// The token's id, which is also the part of the token after `lst_`.
    pub id: String,
    /// A human-readable name that says what the token is for.
    pub name: String,
    /// The token's tenant and scopes.
    #[serde(flatten)]
    pub grant: Grant,
    /// When the token was added, in milliseconds since the Unix epoch.
    pub created_at_ms: Millis,
    /// When the token expires. `None` means never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at_ms: Option<Millis>,
}

/// The body of `POST /v1/tokens`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenRequest {
    /// A human-readable name that says what the token is for.
    pub name: String,
    /// The token's tenant. The default is the caller's tenant.
    pub tenant: Option<String>,
    /// The token's scopes. At least one is required.
    pub scopes: BTreeSet<Scope>,
    /// How long the token is valid, in milliseconds. By default, it is valid until it is revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in_ms: Option<u64>,
}

/// The response to `POST /v1/tokens`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewToken {
    /// The token, as `GET /v1/tokens` lists it.
    #[serde(flatten)]
    pub info: TokenInfo,
    /// The secret token itself. No other response contains it.
    pub token: String,
}

/// The response to `GET /v1/tokens`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenList {
    /// The stored tokens, oldest first. Tokens given with `--token` or `--tokens` are not listed.
    pub tokens: Vec<TokenInfo>,
}
