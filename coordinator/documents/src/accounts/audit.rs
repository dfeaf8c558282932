//! Who did what. An entry is saved in the transaction of its deed.

use longshore_core::journal::Millis;
use longshore_protocol::RunId;
use longshore_storage::store::documents::{Document, DocumentChanges, DocumentRange, Kind};
use longshore_storage::store::{Store, StoreError};
use longshore_wire::audit::{Action, AuditEntry};

use super::scope::Holder;
use crate::random;

/// A year, and the time that its audit takes.
const KEEP_MS: Millis = 400 * 24 * 60 * 60 * 1000;

/// As many as a line of the page has room for.
const CANCELS_MAX: u32 = 5;

/// The last cancels of a run or its steps, newest first.
pub async fn cancels_of(store: &dyn Store, run: RunId) -> Result<Vec<AuditEntry>, StoreError> {
    store.read_all(DocumentRange { prefix: &prefix(run), ..DocumentRange::first(Kind::Cancel, CANCELS_MAX) }).await
}

/// What to save. A cancel is also filed under its run.
pub fn audit_documents(entry: &AuditEntry) -> DocumentChanges {
    let of_run =
        entry.run.filter(|_| entry.action == Action::Cancel).map(|run| (Kind::Cancel, prefix(run) + &entry.id));
    let document = || Some(Document::of(entry, Some(entry.at_ms + KEEP_MS)));
    [(Kind::Audit, entry.id.clone())].into_iter().chain(of_run).map(|place| (place, document())).collect()
}

pub fn audit_entry(by: &Holder, action: Action, run: Option<RunId>, subject: String, now: Millis) -> AuditEntry {
    let id = format!("{:016x}{}", u64::MAX - now, random::hex::<6>());
    AuditEntry { id, at_ms: now, who: by.name.clone(), tenant: by.grant.tenant.clone(), action, run, subject }
}

fn prefix(run: RunId) -> String {
    run.to_string().replace('-', "") + "/"
}
