//! Queues the deliveries of [webhooks](longshore_documents::webhooks), in the transaction that settles a run or a step.

use std::collections::BTreeMap;

use longshore_core::journal::Entry;
use longshore_documents::webhooks::{DueDelivery, Payload, StoredWebhook, Webhooks};
use longshore_storage::store::batch::Batch;
use longshore_storage::store::documents::Collection as _;
use longshore_wire::webhooks::WebhookEvent;

use super::Writer;
use super::changes::Changes;

impl Writer {
    /// Queues a delivery for each settled run and step. Call this after the step views were added to the batch.
    pub(super) fn add_deliveries(&self, changes: &mut Changes) {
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
            let wanting: Vec<_> = hooks.iter().filter(|hook| hook.webhook.wants(event, &run.tenant)).collect();
            if !wanting.is_empty() {
                let due = DueDelivery::new(&Payload { event, at_ms: row.at_ms, run, step: step.cloned() }, row.seq);
                for hook in wanting {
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
