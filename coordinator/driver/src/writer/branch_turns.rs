//! Records the verdicts of default branches, and finds the pipelines that turn red or green in a batch.

use std::collections::BTreeMap;

use longshore_core::journal::Entry;
use longshore_core::view::RunOutcome;
use longshore_documents::repositories::{BranchVerdict, BranchVerdicts, Overviews, StoredRepositories, TriggerLog};
use longshore_documents::webhooks::PipelineFile;
use longshore_pipeline::EventName;
use longshore_storage::store::batch::Batch;
use longshore_storage::store::documents::{Collection as _, DocumentChanges};
use longshore_storage::store::{Store, StoreError};
use longshore_wire::repositories::labels::{BRANCH, EVENT, FILE, order_of, repository_of};
use longshore_wire::repositories::trigger::{Trigger, TriggerState};
use longshore_wire::webhooks::WebhookEvent;

use super::documents::read;

/// The pipelines that have changed their colour.
pub(super) struct Turns {
    /// By the journal entry that settled the run.
    pub(super) of_runs: BTreeMap<u64, WebhookEvent>,
    pub(super) of_files: Vec<FileTurn>,
}

/// A pipeline has changed its colour without a run, because its file has gained or lost an error.
pub(super) struct FileTurn {
    pub(super) event: WebhookEvent,
    pub(super) tenant: String,
    /// Differs for each repository event and file.
    pub(super) seq: u64,
    pub(super) file: PipelineFile,
}

impl Turns {
    /// Adds the new verdicts to the batch.
    pub(super) async fn record(store: &dyn Store, batch: &mut Batch) -> Result<Self, StoreError> {
        let of_files = of_files(store, &mut batch.documents).await?;
        Ok(Self { of_runs: of_runs(store, batch).await?, of_files })
    }
}

async fn of_runs(store: &dyn Store, batch: &mut Batch) -> Result<BTreeMap<u64, WebhookEvent>, StoreError> {
    let Batch { entries, runs, documents, .. } = batch;
    let mut turns = BTreeMap::new();
    for row in entries {
        let Entry::RunSettled { run, outcome, .. } = &row.entry else { continue };
        let is_red = match outcome {
            RunOutcome::Passed => false,
            RunOutcome::Failed | RunOutcome::TimedOut => true,
            RunOutcome::Infra | RunOutcome::Cancelled => continue,
        };
        let Ok(run) = runs.binary_search_by_key(run, |row| row.summary.run).map(|at| &runs[at].summary) else {
            continue;
        };
        let [file, event, branch] = [FILE, EVENT, BRANCH].map(|key| run.labels.get(key).map_or("", String::as_str));
        let Some(repository) = repository_of(run) else { continue };
        let Some(mut verdict) = verdict_for(store, documents, &repository, event, branch).await? else { continue };
        if verdict.record(branch, event, file, order_of(run), is_red) {
            turns.insert(row.seq, turn(is_red));
        }
        documents.extend(BranchVerdicts::put(&repository, &verdict, None));
    }
    Ok(turns)
}

async fn of_files(store: &dyn Store, documents: &mut DocumentChanges) -> Result<Vec<FileTurn>, StoreError> {
    let mut turns = Vec::new();
    for (id, trigger) in concluded(documents) {
        let Some(branch) = trigger.branch() else { continue };
        let Some(mut verdict) = verdict_for(store, documents, &id, trigger.event.word(), branch).await? else {
            continue;
        };
        let before = verdict.clone();
        let turned = verdict.record_files(branch, &trigger);
        if verdict == before {
            continue;
        }
        let Some(stored) = read::<StoredRepositories>(store, documents, &id).await? else { continue };
        for (name, errors) in turned {
            turns.push(FileTurn {
                event: turn(errors.is_some()),
                tenant: stored.repository.tenant.clone(),
                seq: trigger.run_of(&id, &name).0.as_u64_pair().1,
                file: PipelineFile { labels: trigger.labels(&stored.repository, &name, false), name, errors },
            });
        }
        documents.extend(BranchVerdicts::put(&id, &verdict, None));
    }
    Ok(turns)
}

/// The repository events that these changes conclude, each with its repository's id.
fn concluded(documents: &DocumentChanges) -> Vec<(String, Trigger)> {
    let events = documents.iter().filter(|((kind, _), _)| *kind == TriggerLog::KIND).filter_map(|((_, id), saved)| {
        let trigger: Trigger = serde_json::from_str(&saved.as_ref()?.json).ok()?;
        Some((id.split_once('/')?.0.to_owned(), trigger))
    });
    events.filter(|(_, trigger)| trigger.state == TriggerState::Done).collect()
}

/// Reads a repository's verdict, if this kind of event on this branch counts for it.
async fn verdict_for(
    store: &dyn Store,
    documents: &DocumentChanges,
    repository: &str,
    event: &str,
    branch: &str,
) -> Result<Option<BranchVerdict>, StoreError> {
    if ![EventName::Push.word(), EventName::Schedule.word()].contains(&event)
        || read::<Overviews>(store, documents, repository).await?.is_none_or(|it| it.default_branch != branch)
    {
        return Ok(None);
    }
    Ok(Some(read::<BranchVerdicts>(store, documents, repository).await?.unwrap_or_default()))
}

fn turn(is_red: bool) -> WebhookEvent {
    if is_red { WebhookEvent::BranchFailed } else { WebhookEvent::BranchFixed }
}
