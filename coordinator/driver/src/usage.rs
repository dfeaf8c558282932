//! Tracks each tenant's open runs, so that the tenant's limits can be enforced.

use std::collections::BTreeMap;

use longshore_core::journal::Entry;
use longshore_documents::accounts::Usage;
use longshore_protocol::RunId;

/// The runs in memory, and each tenant's total usage by runs that are not settled.
#[derive(Debug, Default)]
pub(crate) struct TenantUsage {
    runs: BTreeMap<RunId, CountedRun>,
    /// The usage of each tenant. INVARIANT: it equals the sum over the tenant's open runs in `runs`.
    tenants: BTreeMap<String, Usage>,
}

#[derive(Debug)]
struct CountedRun {
    tenant: String,
    usage: Usage,
    is_open: bool,
}

impl TenantUsage {
    /// Updates the usage when a run is submitted, retried or settled. Must be called for each journal entry that the
    /// core appends or replays.
    pub(crate) fn note(&mut self, entry: &Entry) {
        if let Entry::Submitted { run, tenant, pipeline } = entry {
            self.add(*run, tenant, || Usage::of(pipeline));
        }
        if let Entry::Submitted { run, .. } | Entry::RetryAsked { run, .. } = entry {
            self.set_open(*run, true);
        } else if let Entry::RunSettled { run, .. } = entry {
            self.set_open(*run, false);
        }
    }

    /// Registers a run. The usage of a new run is measured before it reaches the writer, to save the writer's time.
    pub(crate) fn add(&mut self, run: RunId, tenant: &str, usage: impl FnOnce() -> Usage) {
        let counted = || CountedRun { tenant: tenant.to_owned(), usage: usage(), is_open: false };
        self.runs.entry(run).or_insert_with(counted);
    }

    pub(crate) fn forget(&mut self, run: RunId) {
        self.set_open(run, false);
        self.runs.remove(&run);
    }

    pub(crate) fn of(&self, tenant: &str) -> Usage {
        self.tenants.get(tenant).copied().unwrap_or_default()
    }

    fn set_open(&mut self, run: RunId, is_open: bool) {
        let Some(run) = self.runs.get_mut(&run).filter(|run| run.is_open != is_open) else { return };
        run.is_open = is_open;
        let sum = self.tenants.entry(run.tenant.clone()).or_default();
        *sum = if is_open { sum.plus(run.usage) } else { sum.minus(run.usage) };
    }
}
