//! Sends the deliveries of [webhooks](longshore_documents::webhooks). Each webhook has its own queue, so a receiver
//! that is down does not delay the others.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use longshore_documents::webhooks::{DueDeliveries, DueDelivery, Receiver, StoredWebhook};
use longshore_protocol::process::{wall_ms, watch};
use longshore_storage::store::documents::DocumentChanges;
use longshore_storage::store::{Store, StoreError};
use tokio::sync::{mpsc, oneshot};

use crate::feed::{Feed, Subject};
use crate::inputs::TaskResult;
use crate::queue::{self, Consumer, NextPass};

/// The maximum number of concurrent requests to one receiver. It is high enough that one slow response does not block
/// the other requests, and low enough for a small server.
const AT_ONCE: u32 = 16;

/// An idle queue is still checked this often, in case the wall clock was changed or the store was unavailable.
const LOOK_AGAIN: Duration = Duration::from_secs(30);

pub(crate) struct WebhookSender {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) feed: Arc<Feed>,
    pub(crate) reports: mpsc::Sender<TaskResult>,
}

impl WebhookSender {
    /// Serves the webhooks until the leader's term ends. When the list of webhooks changes, requests in flight are
    /// dropped and then retried.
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
        let mut consumer = HookQueue { sender: self, hook, receiver: Receiver::new(hook) };
        queue::serve(&self.feed, Subject::Deliveries(hook.webhook.id.clone()), &mut consumer).await;
    }

    /// Sends the oldest deliveries that are due, and returns when to check the queue again.
    async fn send_due(&self, hook: &StoredWebhook, receiver: &Receiver<'_>) -> Result<NextPass, StoreError> {
        let prefix = hook.webhook.prefix();
        let mut first = self.store.page::<DueDeliveries>(&prefix, "", AT_ONCE).await?;
        let now = wall_ms();
        let wait = |due: &DueDelivery| Duration::from_millis(due.delivery.due_at_ms.unwrap_or(0).saturating_sub(now));
        let next = first.first().map_or(LOOK_AGAIN, wait);
        if !next.is_zero() {
            return Ok(NextPass::within(next.min(LOOK_AGAIN)));
        }
        first.retain(|due| wait(due).is_zero());
        let tries = join_all(first.iter().map(|due| receiver.post(due))).await;
        let mut changes = DocumentChanges::new();
        for (due, tried) in first.into_iter().zip(tries) {
            due.tried(tried, &hook.webhook, &mut changes);
        }
        let (reply, saved) = oneshot::channel();
        let is_saved = self.reports.send(TaskResult::Documents { changes, reply }).await.is_ok() && saved.await.is_ok();
        // If the results were not saved, this coordinator has stopped leading, and this task is about to be cancelled.
        Ok(if is_saved { NextPass::Now } else { NextPass::within(LOOK_AGAIN) })
    }
}

/// The consumer of one webhook's queue.
struct HookQueue<'a> {
    sender: &'a WebhookSender,
    hook: &'a StoredWebhook,
    receiver: Receiver<'a>,
}

impl Consumer for HookQueue<'_> {
    fn pass(&mut self) -> BoxFuture<'_, NextPass> {
        Box::pin(async {
            self.sender.send_due(self.hook, &self.receiver).await.unwrap_or_else(|error| {
                tracing::warn!(%error, webhook = self.hook.webhook.id, "cannot read the queue of a webhook");
                NextPass::within(LOOK_AGAIN)
            })
        })
    }
}
