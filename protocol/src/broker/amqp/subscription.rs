//! One consumer on one channel, and the acks of its deliveries.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use lapin::Channel;
use lapin::options::{BasicAckOptions, BasicCancelOptions, BasicRejectOptions};
use lapin::types::{AMQPValue, FieldTable};
use tokio_util::sync::CancellationToken;

use super::inbox::Inbox;
use super::session::{CLOSE_TIMEOUT, Session, lost};
use super::unsettled::{Ack, Unsettled};
use crate::broker::{Acker, BrokerError, Delivery};

/// The options for returning a message to its queue. Messages are requeued with `basic.reject`, because since RabbitMQ
/// 4.3 `basic.nack` does not count against a delivery limit.
const REQUEUE: BasicRejectOptions = BasicRejectOptions { requeue: true };

/// A subscription to a queue. It ends when its channel closes.
pub(super) struct Subscription {
    pub(super) session: Arc<Session>,
    pub(super) channel: Channel,
    pub(super) deliveries: lapin::Consumer,
    pub(super) queue: Arc<str>,
    pub(super) unsettled: Arc<Unsettled>,
}

/// Who ended a subscription.
pub(super) enum Stopped {
    /// This process cancelled the subscription.
    ByUs,
    /// The connection, the channel or the queue is gone.
    ByBroker,
}

impl Subscription {
    /// Moves deliveries into the inbox until the subscription ends.
    pub(super) async fn forward(mut self, inbox: &Inbox, stop: &CancellationToken) -> Stopped {
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => {
                    if tokio::time::timeout(CLOSE_TIMEOUT, self.cancel(inbox)).await.is_err() {
                        tracing::debug!(queue = %self.queue, "cancelling the consumer timed out; closing its channel");
                    }
                    return Stopped::ByUs;
                }
                () = self.session.ended.cancelled() => return Stopped::ByBroker,
                delivery = self.deliveries.next() => match delivery {
                    Some(Ok(delivery)) => inbox.put(self.convert(delivery)),
                    Some(Err(_)) | None => return Stopped::ByBroker,
                },
            }
        }
    }

    /// Cancels the consumer and waits for the broker's `cancel-ok` (P4). Then requeues the deliveries that the caller
    /// has not taken, because `basic.cancel` does not requeue them.
    async fn cancel(&mut self, inbox: &Inbox) {
        let tag = self.deliveries.tag();
        if self.session.answer(self.channel.basic_cancel(tag, BasicCancelOptions::default())).await.is_err() {
            return; // The channel is gone, which returned everything.
        }
        for delivery in inbox.take_all() {
            let _ = delivery.requeue().await; // Fails only if the channel is gone, see above.
        }
        // The stream ends after the deliveries that were on their way when the broker received the cancel.
        while let Some(Ok(delivery)) = self.deliveries.next().await {
            let _ = delivery.acker.reject(REQUEUE).await;
        }
    }

    fn convert(&self, delivery: lapin::message::Delivery) -> Delivery {
        let headers = delivery.properties.headers().as_ref().map_or_default(texts);
        self.unsettled.delivered(delivery.delivery_tag);
        let acker = AmqpAcker {
            tag: delivery.delivery_tag,
            unsettled: Arc::clone(&self.unsettled),
            session: Arc::clone(&self.session),
            channel: self.channel.clone(),
        };
        Delivery::new(Arc::clone(&self.queue), delivery.data, headers, delivery.redelivered, acker)
    }
}

/// The headers whose values are strings. The broker's own headers (`x-death`) are tables, which Longshore does not use.
fn texts(headers: &FieldTable) -> BTreeMap<String, String> {
    let text = |value: &AMQPValue| match value {
        AMQPValue::LongString(text) => Some(text.to_string()),
        AMQPValue::ShortString(text) => Some(text.to_string()),
        _ => None,
    };
    headers.inner().iter().filter_map(|(key, value)| Some((key.to_string(), text(value)?))).collect()
}

/// Acks on the channel of the delivery.
struct AmqpAcker {
    tag: u64,
    unsettled: Arc<Unsettled>,
    session: Arc<Session>,
    /// Keeps the delivery's channel open. Lapin closes a channel when its last handle is dropped. The channel must
    /// outlive its consumer until every delivery is acked, because a worker cancels its consumer before it acks (P4).
    channel: Channel,
}

impl Acker for AmqpAcker {
    fn finished(&self) {
        self.unsettled.finished(self.tag);
    }

    fn ack(self: Box<Self>) -> BoxFuture<'static, Result<(), BrokerError>> {
        async move {
            let Some(Ack { tag, multiple }) = self.unsettled.ack_for(self.tag) else { return Ok(()) };
            self.settle(tag, self.channel.basic_ack(tag, BasicAckOptions { multiple })).await
        }
        .boxed()
    }

    fn requeue(self: Box<Self>) -> BoxFuture<'static, Result<(), BrokerError>> {
        async move { self.settle(self.tag, self.channel.basic_reject(self.tag, REQUEUE)).await }.boxed()
    }
}

impl AmqpAcker {
    async fn settle(&self, tag: u64, request: impl Future<Output = lapin::Result<()>>) -> Result<(), BrokerError> {
        self.session.answer(request).await.map_err(|error| lost(&error))?;
        self.unsettled.sent(tag);
        Ok(())
    }
}

impl std::fmt::Debug for AmqpAcker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AmqpAcker").field("tag", &self.tag).finish_non_exhaustive()
    }
}
