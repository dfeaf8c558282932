//! Who did what. An entry is saved in the transaction of its deed.

use longshore_core::journal::Millis;
use longshore_protocol::RunId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::scope::Holder;
use crate::random;
use crate::store::documents::{Document, DocumentChanges, DocumentRange, Kind};
use crate::store::{Store, StoreError};

/// A year, and the time that its audit takes.
const KEEP_MS: Millis = 400 * 24 * 60 * 60 * 1000;

/// As many as a line of the page has room for.
const CANCELS_MAX: u32 = 5;

/// One deed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditEntry {
    /// Newer entries sort first.
    pub id: String,
    /// When, in milliseconds since the Unix epoch.
    pub at_ms: Millis,
    /// The token's name and id.
    pub who: String,
    /// The token's tenant.
    pub tenant: String,
    /// What was done.
    pub action: Action,
    /// The run, if it is about one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<RunId>,
    /// The name of the pipeline, step, secret, token or repository, or the whole policy. Never a secret's value.
    pub subject: String,
}

/// What can be done.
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
    /// A name from a later version.
    #[serde(other)]
    Unknown,
}

impl AuditEntry {
    pub(crate) fn new(by: &Holder, action: Action, run: Option<RunId>, subject: String, now: Millis) -> Self {
        let id = format!("{:016x}{}", u64::MAX - now, random::hex::<6>());
        Self { id, at_ms: now, who: by.name.clone(), tenant: by.grant.tenant.clone(), action, run, subject }
    }

    /// What to save. A cancel is also filed under its run.
    pub(crate) fn documents(&self) -> DocumentChanges {
        let of_run =
            self.run.filter(|_| self.action == Action::Cancel).map(|run| (Kind::Cancel, prefix(run) + &self.id));
        let document = || Some(Document::of(self, Some(self.at_ms + KEEP_MS)));
        [(Kind::Audit, self.id.clone())].into_iter().chain(of_run).map(|place| (place, document())).collect()
    }

    /// The last cancels of a run or its steps, newest first.
    pub(crate) async fn cancels_of(store: &dyn Store, run: RunId) -> Result<Vec<Self>, StoreError> {
        store.read_all(DocumentRange { prefix: &prefix(run), ..DocumentRange::first(Kind::Cancel, CANCELS_MAX) }).await
    }
}

fn prefix(run: RunId) -> String {
    run.to_string().replace('-', "") + "/"
}
