//! Sends the deliveries of [webhooks](longshore_documents::webhooks). Each has its own queue, so a receiver that is down delays no
//! other.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use longshore_documents::webhooks::{DueDelivery, Receiver, StoredWebhook};
use longshore_protocol::process::{wall_ms, watch};
use longshore_storage::store::documents::DocumentChanges;
use longshore_storage::store::{Store, StoreError};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::inputs::TaskResult;

/// Requests to one receiver at a time: one slow answer does not hold up the others, and a small server copes.
const AT_ONCE: u32 = 16;

/// An idle queue is looked at this often: the wall clock may have been set, or the store was away.
const LOOK_AGAIN: Duration = Duration::from_secs(30);

pub(crate) struct WebhookSender {
    pub(crate) store: Arc<dyn Store>,
    /// Changes when the writer has saved new deliveries.
    pub(crate) queued: watch::Receiver<()>,
    pub(crate) reports: mpsc::Sender<TaskResult>,
}

impl WebhookSender {
    /// Serves the webhooks until the term ends. A change of their list drops the tries under way: they are repeated.
    pub(crate) async fn run(self, mut webhooks: watch::Receiver<Vec<StoredWebhook>>) {
        loop {
            let hooks = webhooks.borrow_and_update().clone();
            let serving = async {
                join_all(hooks.iter().map(|hook| self.serve(hook))).await;
                pending::<()>().await;
            };
            tokio::select! {
                biased;
                changed = webhooks.changed() => if changed.is_err() { return },
                () = serving => {}
            }
        }
    }

    async fn serve(&self, hook: &StoredWebhook) {
        let receiver = Receiver::new(hook);
        let mut queued = self.queued.clone();
        loop {
            queued.mark_unchanged();
            let wait = self.send_due(hook, &receiver).await.unwrap_or_else(|error| {
                tracing::warn!(%error, webhook = hook.webhook.id, "cannot read the queue of a webhook");
                LOOK_AGAIN
            });
            if !wait.is_zero() && matches!(timeout(wait, queued.changed()).await, Ok(Err(_))) {
                return;
            }
        }
    }

    /// Tries the first deliveries that are due. Returns how long there is nothing more to do.
    async fn send_due(&self, hook: &StoredWebhook, receiver: &Receiver<'_>) -> Result<Duration, StoreError> {
        let prefix = hook.webhook.prefix();
        let mut first: Vec<DueDelivery> = self.store.read_all(DueDelivery::first(&prefix, AT_ONCE)).await?;
        let now = wall_ms();
        let wait = |due: &DueDelivery| Duration::from_millis(due.delivery.due_at_ms.unwrap_or(0).saturating_sub(now));
        let next = first.first().map_or(LOOK_AGAIN, wait);
        if !next.is_zero() {
            return Ok(next.min(LOOK_AGAIN));
        }
        first.retain(|due| wait(due).is_zero());
        let tries = join_all(first.iter().map(|due| receiver.post(due))).await;
        let mut changes = DocumentChanges::new();
        for (due, tried) in first.into_iter().zip(tries) {
            due.tried(tried, &hook.webhook, &mut changes);
        }
        let (reply, saved) = oneshot::channel();
        let is_saved = self.reports.send(TaskResult::Documents { changes, reply }).await.is_ok() && saved.await.is_ok();
        // If not, the term has ended, and this task is about to.
        Ok(if is_saved { Duration::ZERO } else { LOOK_AGAIN })
    }
}
