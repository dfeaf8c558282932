//! Queues the deliveries of [webhooks](longshore_documents::webhooks), in the transaction that settles a run or a step.

use std::collections::BTreeMap;

use longshore_core::journal::Entry;
use longshore_core::view::StepView;
use longshore_documents::webhooks::{DueDelivery, Payload, StoredWebhook, Webhooks, slack};
use longshore_storage::store::batch::Batch;
use longshore_storage::store::documents::{Collection as _, DocumentChanges};
use longshore_wire::webhooks::{WebhookEvent, WebhookFormat};

use super::Writer;
use super::branch_turns::{FileTurn, Turns};
use super::changes::Changes;

impl Writer {
    /// Queues a delivery for each settled run and step. Call this after the step views were added to the batch.
    pub(super) fn add_deliveries(&self, changes: &mut Changes, turns: Turns) {
        if self.tasks.webhooks.borrow().is_empty() {
            return;
        }
        let Batch { entries, steps, documents, .. } = &mut changes.batch;
        for FileTurn { event, tenant, seq, file } in turns.of_files {
            let payload = Payload { event, at_ms: self.now, run: None, step: None, file: Some(file) };
            self.queue(&payload, seq, &tenant, &[], documents);
        }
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
            let steps = is_run.then(|| self.core.run_view(run.run)).flatten().map_or_default(|view| view.steps);
            let batch = steps.iter().any(|step| step.rows.is_some()).then_some(WebhookEvent::BatchSettled);
            let mut payload =
                Payload { event, at_ms: row.at_ms, run: Some(run.clone()), step: step.cloned(), file: None };
            for event in [Some(event), batch, turns.of_runs.get(&row.seq).copied()].into_iter().flatten() {
                payload.event = event;
                self.queue(&payload, row.seq, &run.tenant, &steps, documents);
            }
        }
    }

    /// Queues one event for each webhook that wants it.
    fn queue(&self, payload: &Payload, seq: u64, tenant: &str, steps: &[StepView], documents: &mut DocumentChanges) {
        for hook in self.tasks.webhooks.borrow().iter().filter(|hook| hook.webhook.wants(payload.event, tenant)) {
            let mut due = DueDelivery::new(payload, seq);
            if hook.webhook.format == Some(WebhookFormat::Slack) {
                due.body = slack::message(payload, steps, &self.shared.url);
            }
            due.save(&hook.webhook, documents);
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
