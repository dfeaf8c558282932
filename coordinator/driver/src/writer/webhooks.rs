//! Queues the deliveries of [webhooks](longshore_documents::webhooks), in the transaction that settles a run or a step.

use std::collections::BTreeMap;

use longshore_core::journal::Entry;
use longshore_core::view::RunOutcome;
use longshore_documents::repositories::{BranchVerdicts, Overviews};
use longshore_documents::webhooks::{DueDelivery, Payload, StoredWebhook, Webhooks, slack};
use longshore_pipeline::EventName;
use longshore_storage::store::batch::Batch;
use longshore_storage::store::documents::Collection as _;
use longshore_storage::store::{Store, StoreError};
use longshore_wire::repositories::labels::{BRANCH, EVENT, FILE, order_of, repository_of};
use longshore_wire::webhooks::{WebhookEvent, WebhookFormat};

use super::Writer;
use super::changes::Changes;
use super::documents::read;

impl Writer {
    /// Queues a delivery for each settled run and step. Call this after the step views were added to the batch.
    pub(super) fn add_deliveries(&self, changes: &mut Changes, turns: &BTreeMap<u64, WebhookEvent>) {
        let hooks = self.tasks.webhooks.borrow();
        if hooks.is_empty() {
            return;
        }
        let Batch { entries, steps, documents, .. } = &mut changes.batch;
        let views: BTreeMap<_, _> = steps.iter().map(|row| (row.view.execution, &row.view)).collect();
        for row in entries {
            let (event, run, step) = if let Entry::RunSettled { run, .. } = &row.entry {
                (WebhookEvent::RunSettled, run, None)
            } else if let Entry::Settled { run, execution, .. } = &row.entry
                // A step that runs again only to rebuild its snapshot has no step view, and is not reported to
                // webhooks.
                && let Some(view) = views.get(execution)
            {
                (WebhookEvent::StepSettled, run, Some(*view))
            } else {
                continue;
            };
            let Some(run) = self.core.run_summary(*run) else { continue };
            let is_run = event == WebhookEvent::RunSettled;
            let steps =
                is_run.then(|| self.core.run_view(run.run)).flatten().map(|view| view.steps).unwrap_or_default();
            let batch = steps.iter().any(|step| step.rows.is_some()).then_some(WebhookEvent::BatchSettled);
            for event in [Some(event), batch, turns.get(&row.seq).copied()].into_iter().flatten() {
                for hook in hooks.iter().filter(|hook| hook.webhook.wants(event, &run.tenant)) {
                    let payload = Payload { event, at_ms: row.at_ms, run: run.clone(), step: step.cloned() };
                    let mut due = DueDelivery::new(&payload, row.seq);
                    if hook.webhook.format == Some(WebhookFormat::Slack) {
                        due.body = slack::message(&payload, &steps, &self.shared.url);
                    }
                    due.save(&hook.webhook, documents);
                }
            }
        }
    }

    /// Tells the webhook sender which webhooks were added or deleted. New deliveries wake it through the feed.
    pub(super) fn wake_webhook_sender(&self, batch: &Batch) {
        for ((_, id), document) in batch.documents.iter().filter(|((kind, _), _)| *kind == Webhooks::KIND) {
            let added = document.as_ref().and_then(|it| serde_json::from_str::<StoredWebhook>(&it.json).ok());
            self.tasks.webhooks.send_modify(|hooks| {
                hooks.retain(|hook| hook.webhook.id != *id);
                hooks.extend(added);
            });
        }
    }
}

/// Records the verdicts of default branches. Returns those that have changed, by the journal entry that did it.
pub(super) async fn branch_turns(
    store: &dyn Store,
    batch: &mut Batch,
) -> Result<BTreeMap<u64, WebhookEvent>, StoreError> {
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
        let counts = [EventName::Push.word(), EventName::Schedule.word()].contains(&event);
        let Some(repository) = repository_of(run).filter(|_| counts) else { continue };
        if read::<Overviews>(store, documents, &repository).await?.is_none_or(|it| it.default_branch != branch) {
            continue;
        }
        let mut verdict = read::<BranchVerdicts>(store, documents, &repository).await?.unwrap_or_default();
        if verdict.record(branch, event, file, order_of(run), is_red) {
            turns.insert(row.seq, if is_red { WebhookEvent::BranchFailed } else { WebhookEvent::BranchFixed });
        }
        documents.extend(BranchVerdicts::put(&repository, &verdict, None));
    }
    Ok(turns)
}
