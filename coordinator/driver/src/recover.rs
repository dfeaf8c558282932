//! Rebuilds the writer's state from the store when a new leader's term starts.

use std::collections::BTreeSet;

use longshore_core::Core;
use longshore_core::journal::Millis;
use longshore_documents::webhooks::{StoredWebhook, Webhooks};
use longshore_protocol::RunId;
use longshore_storage::logs::open_logs::OpenLogs;
use longshore_storage::store::StoreError;
use longshore_storage::store::batch::OutboxAbout;
use longshore_storage::store::recover::{Counters, JournalRow};

use crate::Shared;
use crate::error::TermError;
use crate::job_queues::JobCounts;
use crate::open_rows::OpenRows;
use crate::open_steps::OpenSteps;
use crate::usage::TenantUsage;

/// Rows of the outbox read at a time.
const OUTBOX_PAGE: u32 = 1_000;

/// The writer's state at the beginning of a leader's term.
pub(crate) struct Recovered {
    pub(crate) core: Core,
    /// The time of the newest journal entry.
    pub(crate) newest: Millis,
    pub(crate) counters: Counters,
    pub(crate) outbox: Outbox,
    pub(crate) logs: OpenLogs,
    pub(crate) open_steps: OpenSteps,
    pub(crate) rows: OpenRows,
    pub(crate) usage: TenantUsage,
    pub(crate) webhooks: Vec<StoredWebhook>,
}

/// The messages that no broker has confirmed yet.
#[derive(Default)]
pub(crate) struct Outbox {
    pub(crate) unconfirmed: BTreeSet<i64>,
    pub(crate) jobs: JobCounts,
}

pub(crate) async fn recover(shared: &Shared) -> Result<Recovered, TermError> {
    let store = &shared.store;
    let rest = async {
        let webhooks = store.list::<Webhooks>("").await?;
        Ok::<_, StoreError>((store.counters().await?, read_outbox(shared).await?, store.open_logs().await?, webhooks))
    };
    let (journal, (counters, outbox, logs, webhooks)) = tokio::try_join!(store.entries_to_replay(), rest)?;
    let mut core = Core::new(shared.core.clone());
    let mut newest = 0;
    let mut runs = BTreeSet::new();
    let mut rows = OpenRows::default();
    let mut usage = TenantUsage::default();
    for JournalRow { seq, at_ms: at, entry } in journal {
        core.replay(&entry, at).map_err(|illegal| TermError::Replay(illegal.to_string()))?;
        newest = at;
        runs.extend(entry.run());
        rows.note(seq, at, &entry);
        usage.note(&entry);
        // Yield now and then, because the replay never waits and other tasks share this thread.
        tokio::task::consume_budget().await;
    }
    let logs = OpenLogs::recovered(logs);
    let open_steps = open_steps(&core, runs);
    Ok(Recovered { core, newest, counters, outbox, logs, open_steps, rows, usage, webhooks })
}

async fn read_outbox(shared: &Shared) -> Result<Outbox, StoreError> {
    let mut outbox = Outbox::default();
    let mut last = 0;
    loop {
        let rows = shared.store.outbox_after(last, OUTBOX_PAGE).await?;
        let Some(row) = rows.last() else { return Ok(outbox) };
        last = row.id;
        for row in rows {
            outbox.unconfirmed.insert(row.id);
            if let OutboxAbout::Job { queue, .. } = row.about {
                outbox.jobs.dispatched(queue);
            }
        }
    }
}

fn open_steps(core: &Core, runs: BTreeSet<RunId>) -> OpenSteps {
    let mut open = OpenSteps::default();
    for run in runs {
        core.step_phases(run).for_each(|(index, phase)| open.put(run, index, phase));
    }
    open
}
