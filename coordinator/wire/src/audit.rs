//! Entries of the audit log.

use longshore_core::journal::Millis;
use longshore_protocol::RunId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One recorded action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditEntry {
    /// The entry's id. The ids of newer entries sort first.
    pub id: String,
    /// When the action happened, in milliseconds since the Unix epoch.
    pub at_ms: Millis,
    /// The name and id of the token with which the action was performed.
    pub who: String,
    /// The token's tenant.
    pub tenant: String,
    /// What was done.
    pub action: Action,
    /// The run that the action concerned, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<RunId>,
    /// The name of the pipeline, step, secret, token or repository, or the whole policy. Never a secret's value.
    pub subject: String,
}

/// The kinds of action that the audit log records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[allow(missing_docs, reason = "the names say it")]
pub enum Action {
    Submit,
    Cancel,
    Retry,
    Debug,
    SetSecret,
    RemoveSecret,
    AddToken,
    RevokeToken,
    SetPolicy,
    AddRepository,
    RemoveRepository,
    SetSignIn,
    Start,
    Approve,
    ClearCaches,
    RotateSigningKeys,
    /// An action that only a later version knows.
    #[serde(other)]
    Unknown,
}

/// The response to `GET /v1/audit`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditList {
    /// The entries, newest first.
    pub entries: Vec<AuditEntry>,
    /// The `cursor` of the next page, if there is one.
    pub next_cursor: Option<String>,
}
