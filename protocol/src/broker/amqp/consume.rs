//! Consumers that continue on the next connection when one is lost.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::connections::Connections;
use super::inbox::Inbox;
use super::subscriber::Subscriber;
use super::subscription::{Stopped, Subscription};
use crate::broker::{BrokerError, Deliveries, Delivery};
use crate::topology::Queue;

/// A consumer of one queue, and the task that fills its inbox.
pub(super) struct AmqpConsumer {
    inbox: Arc<Inbox>,
    /// Stops the background task when the consumer is cancelled or dropped.
    stop: DropGuard,
    task: JoinHandle<()>,
    /// Keeps the connections open for as long as there is a consumer.
    _connections: Arc<Connections>,
}

impl AmqpConsumer {
    /// Waits for a connection and consumes from the queue. Dropping the future is safe, and leaves no consumer behind.
    pub(super) async fn start(connections: Arc<Connections>, queue: Queue, prefetch: u16) -> Result<Self, BrokerError> {
        let subscriber =
            Subscriber::new(connections.consuming.clone(), Arc::clone(&connections.declared), queue, prefetch);
        let stop = connections.consumers_stop.child_token();
        let guard = stop.clone().drop_guard();
        let inbox = Arc::new(Inbox::default());
        let (started, first) = oneshot::channel();
        let task = connections.consumers.spawn(run(subscriber, started, Arc::clone(&inbox), stop));
        match first.await {
            Ok(Ok(())) => Ok(Self { inbox, stop: guard, task, _connections: connections }),
            Ok(Err(error)) => Err(error),
            Err(_) => Err(BrokerError::Closed),
        }
    }
}

impl Deliveries for AmqpConsumer {
    fn next(&mut self) -> BoxFuture<'_, Option<Delivery>> {
        self.inbox.next().boxed()
    }

    fn cancel(self: Box<Self>) -> BoxFuture<'static, ()> {
        async move {
            let consumer = *self;
            consumer.stop.disarm().cancel();
            if let Err(error) = consumer.task.await {
                // The task must have panicked, because nothing aborts it.
                tracing::error!(%error, "a consumer's task failed");
            }
        }
        .boxed()
    }
}

impl std::fmt::Debug for AmqpConsumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AmqpConsumer").finish_non_exhaustive()
    }
}

/// The task of a consumer. Reports through `started` whether the first subscription succeeded.
async fn run(
    subscriber: Subscriber,
    started: oneshot::Sender<Result<(), BrokerError>>,
    inbox: Arc<Inbox>,
    stop: CancellationToken,
) {
    match subscriber.unless_stopped(&stop, subscriber.subscribe()).await {
        Some(Ok(first)) => {
            // Ignore a failed send. It means that the caller has stopped waiting, which also cancels `stop` and so ends
            // the consumer.
            let _ = started.send(Ok(()));
            keep_consuming(&subscriber, first, &inbox, &stop).await;
        }
        Some(Err(error)) => drop(started.send(Err(error))),
        None => {}
    }
}

/// Receives until `stop`, or until this broker deletes the queue. Subscribes again after each lost connection.
async fn keep_consuming(subscriber: &Subscriber, first: Subscription, inbox: &Inbox, stop: &CancellationToken) {
    let mut subscription = Some(first);
    while let Some(current) = subscription.take() {
        match current.forward(inbox, stop).await {
            Stopped::ByUs => break,
            // Drop the buffered deliveries. They can no longer be acknowledged, and the broker redelivers them.
            Stopped::ByBroker => drop(inbox.take_all()),
        }
        subscription = subscriber.unless_stopped(stop, subscriber.subscribe_again()).await.flatten();
    }
    inbox.close();
}
