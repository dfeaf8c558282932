//! What people see of a sandbox. It has no token and no variables, and so can be kept long after the sandbox's end.

use longshore_core::journal::Millis;
use longshore_protocol::RunId;
use longshore_storage::store::documents::{Collection, DocumentChanges, Kind};
use longshore_storage::store::{Store, StoreError};
use longshore_wire::repositories::tenant_of_repository;
use serde::{Deserialize, Serialize};

use crate::sandboxes::{Ending, Phase, Record};

const KEEP_MS: Millis = 7 * 24 * 60 * 60 * 1000;

/// A sandbox at one moment.
#[derive(Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields of a `Record`")]
pub struct SandboxSummary {
    pub id: String,
    pub tenant: String,
    pub template: String,
    pub memory_bytes: u64,
    pub created_at_ms: Millis,
    pub phase: Phase,
    pub ending: Option<Ending>,
    /// The runs whose logs have the sandbox's commands, oldest first.
    pub runs: Vec<RunId>,
}

impl SandboxSummary {
    /// The sandbox at the time `now`.
    pub fn of(record: &Record, now: Millis) -> Self {
        Self {
            id: record.id.clone(),
            tenant: record.tenant.clone(),
            template: record.template.clone(),
            memory_bytes: record.container.memory_bytes,
            created_at_ms: record.created_at_ms,
            phase: record.phase(now),
            ending: record.ending().cloned(),
            runs: record.former_runs.iter().copied().chain(record.place().map(|place| place.claim.run)).collect(),
        }
    }
}

/// The clients' sandboxes that have ended, newest first.
pub struct PastSandboxes;

impl PastSandboxes {
    /// The change that keeps a sandbox's summary, if the sandbox belongs here.
    pub fn keep(record: &Record, now: Millis) -> DocumentChanges {
        if record.ending().is_none() || record.container.equipment.is_internal() {
            return DocumentChanges::new();
        }
        let summary = SandboxSummary::of(record, now);
        let mut changes = Self::put(&record.id, &summary, Some(now + KEEP_MS));
        changes.extend(OfTenants::put(&summary, &summary, Some(now + KEEP_MS)));
        changes
    }

    /// Reads the newest sandboxes of one tenant and its forks, or of all tenants.
    pub async fn newest(
        store: &dyn Store,
        tenant: Option<&str>,
        limit: u32,
    ) -> Result<Vec<SandboxSummary>, StoreError> {
        match tenant {
            Some(tenant) => store.page::<OfTenants>(&OfTenants::prefix(tenant), "", limit).await,
            None => store.page::<Self>("", "", limit).await,
        }
    }
}

impl Collection for PastSandboxes {
    const KIND: Kind = Kind::PastSandbox;
    type Value = SandboxSummary;
    type Key<'a> = &'a str;

    fn id(sandbox: &str) -> String {
        format!("{:032x}", !u128::from_str_radix(sandbox, 16).unwrap_or(0))
    }
}

/// The [`PastSandboxes`] again, by tenant, so that a quiet tenant's list is not searched for among a busy one's.
struct OfTenants;

impl OfTenants {
    /// The name is hashed, because an id has only letters, digits and `/`.
    fn prefix(tenant: &str) -> String {
        let owner = tenant_of_repository(tenant).unwrap_or(tenant);
        format!("{:.32}/", blake3::hash(owner.as_bytes()).to_hex())
    }
}

impl Collection for OfTenants {
    const KIND: Kind = Kind::PastSandboxOfTenant;
    type Value = SandboxSummary;
    type Key<'a> = &'a SandboxSummary;

    fn id(sandbox: &SandboxSummary) -> String {
        Self::prefix(&sandbox.tenant) + &PastSandboxes::id(&sandbox.id)
    }
}
