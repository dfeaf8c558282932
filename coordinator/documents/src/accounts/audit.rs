//! The audit log. Each entry is saved in the same transaction as the action that it records.

use longshore_core::journal::Millis;
use longshore_protocol::RunId;
use longshore_storage::store::documents::{Collection, DocumentChanges, Kind, StringKeyed};
use longshore_storage::store::{Store, StoreError};
use longshore_wire::audit::{Action, AuditEntry};

use super::holder::Holder;
use crate::random;

/// How long audit entries are kept: a year, plus some extra time in which that year can be audited.
const KEEP_MS: Millis = 400 * 24 * 60 * 60 * 1000;

/// How many cancellations are listed for a run. This many fit on one line of the web UI.
const CANCELS_MAX: u32 = 5;

/// The audit log, by entry id. The ids sort newest first.
pub struct AuditLog;

impl StringKeyed for AuditLog {
    const KIND: Kind = Kind::Audit;
    type Value = AuditEntry;
}

/// Copies of the audit entries for cancellations, so that they can be listed by run.
struct Cancels;

impl Collection for Cancels {
    const KIND: Kind = Kind::Cancel;
    type Value = AuditEntry;
    type Key<'a> = CancelKey<'a>;

    fn id(key: CancelKey<'_>) -> String {
        prefix(key.run) + key.entry
    }
}

#[derive(Clone, Copy)]
struct CancelKey<'a> {
    run: RunId,
    entry: &'a str,
}

/// The latest cancellations of a run or its steps, newest first.
pub async fn cancels_of(store: &dyn Store, run: RunId) -> Result<Vec<AuditEntry>, StoreError> {
    store.page::<Cancels>(&prefix(run), "", CANCELS_MAX).await
}

/// The changes that store an entry. A cancellation is also indexed by its run.
pub fn audit_documents(entry: &AuditEntry) -> DocumentChanges {
    let expires_at_ms = Some(entry.at_ms + KEEP_MS);
    let mut changes = AuditLog::put(&entry.id, entry, expires_at_ms);
    if let Some(run) = entry.run.filter(|_| entry.action == Action::Cancel) {
        changes.extend(Cancels::put(CancelKey { run, entry: &entry.id }, entry, expires_at_ms));
    }
    changes
}

/// Creates an entry whose id sorts before the ids of older entries.
pub fn audit_entry(by: &Holder, action: Action, run: Option<RunId>, subject: String, now: Millis) -> AuditEntry {
    let id = format!("{:016x}{}", u64::MAX - now, random::hex::<6>());
    AuditEntry { id, at_ms: now, who: by.name.clone(), tenant: by.grant.tenant.clone(), action, run, subject }
}

fn prefix(run: RunId) -> String {
    run.to_string().replace('-', "") + "/"
}
