//! What a token allows.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::VariantArray as _;

/// One thing that a token may allow.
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
    strum::IntoStaticStr,
    strum::VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Scope {
    /// See the tenant's runs, logs and outputs, the workers and the metrics; sign in to the page.
    Read,
    /// Upload sources; submit, retry and pin runs; start a cleanup.
    Submit,
    /// Cancel runs and steps.
    Cancel,
    /// Set, list and remove the tenant's secrets.
    Secrets,
    /// Open a shell among the files of the tenant's steps.
    Debug,
    /// Create and use the tenant's sandboxes, and build their templates.
    Sandbox,
    /// Download and upload blobs and serve debug sessions and sandboxes, as a worker does.
    Worker,
    /// Everything: also tokens, webhooks, draining, and the runs of all tenants.
    Admin,
}

impl Scope {
    /// As in JSON.
    pub fn word(self) -> &'static str {
        self.into()
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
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

/// Whose a token is, and what it allows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Grant {
    /// The tenant whose runs it sees, and to which those that it submits are charged.
    pub tenant: String,
    /// What it allows.
    pub scopes: BTreeSet<Scope>,
}

impl Grant {
    /// These scopes for this tenant.
    pub fn new(tenant: impl Into<String>, scopes: impl IntoIterator<Item = Scope>) -> Self {
        Self { tenant: tenant.into(), scopes: scopes.into_iter().collect() }
    }

    /// An admin can add any token, so it has every scope.
    pub fn allows(&self, scope: Scope) -> bool {
        self.scopes.contains(&scope) || self.scopes.contains(&Scope::Admin)
    }
}

/// Who has shown a token.
#[derive(Clone, Debug)]
pub(crate) struct Holder {
    pub(crate) grant: Grant,
    /// For people.
    pub(crate) name: String,
    /// The token's id, if it is a stored one.
    pub(crate) stored: Option<String>,
}
