//! Subscribes to a queue, on the first connection and again on every later one.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use lapin::Channel;
use lapin::options::{BasicConsumeOptions, BasicQosOptions, QueueDeleteOptions};
use lapin::types::{FieldTable, ShortString};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::address;
use super::declare::Declared;
use super::link::{BACKOFF_MAX, Link, backoff};
use super::session::{CLOSE_TIMEOUT, Session};
use super::subscription::Subscription;
use crate::broker::BrokerError;
use crate::topology::{Queue, QueueKind};

/// How long one check waits for a quorum queue to have a leader. An election takes about a second. The time must be
/// below 30 s, after which RabbitMQ itself gives up and closes the connection.
const LEADER_CHECK_SECS: u32 = 16;
/// How many checks in a row must find a queue without a leader before the queue is deleted. Together the checks take
/// longer than RabbitMQ's own timeout.
const LEADER_CHECKS: u32 = 2;

/// Subscribes to one queue.
pub(super) struct Subscriber {
    link: Link,
    declared: Arc<Declared>,
    queue: Queue,
    prefetch: u16,
    /// The channel of a `basic.consume` request that is still in flight. If we abandon the request, we must close this
    /// channel. Otherwise the new consumer would stay registered, and would hold every message that is delivered to it.
    unfinished: Mutex<Option<Channel>>,
}

impl Subscriber {
    pub(super) fn new(link: Link, declared: Arc<Declared>, queue: Queue, prefetch: u16) -> Self {
        Self { link, declared, queue, prefetch, unfinished: Mutex::default() }
    }

    /// Waits for a connection and subscribes on it. Retries after a lost connection; returns any other error.
    pub(super) async fn subscribe(&self) -> Result<Subscription, BrokerError> {
        let name = address::name(&self.queue.name)?;
        let mut checks = 0;
        loop {
            let session = self.link.session().await?;
            match self.declared.declare(&session, std::slice::from_ref(&self.queue)).await {
                Err(BrokerError::Lost { .. }) => {
                    session.pause().await;
                    continue;
                }
                other => other?,
            }
            let Some(consuming) = self.consume(&session, &name, &mut checks).await else {
                checks = 0;
                self.recreate_queue(&session).await;
                continue;
            };
            // Stop tracking the channel, because the request has finished. The channel now belongs to the subscription,
            // or is closed.
            *self.unfinished.lock() = None;
            match consuming {
                Ok((channel, deliveries)) => {
                    let queue = self.queue.name.as_str().into();
                    return Ok(Subscription { session, channel, deliveries, queue, unsettled: Arc::default() });
                }
                // Retry without resetting `checks`, the count of failed leader checks. The error may mean that RabbitMQ
                // itself gave up waiting for the queue's leader.
                Err(error) => session.pause_or_fail(&error, &self.queue.exchange).await?,
            }
        }
    }

    /// Subscribes again after the subscription was lost, and retries after errors. `None` if this broker has deleted
    /// the queue or was closed.
    pub(super) async fn subscribe_again(&self) -> Option<Subscription> {
        let mut pauses = backoff();
        let mut warned = false;
        loop {
            if !self.declared.contains(&self.queue.name) {
                return None;
            }
            match self.subscribe().await {
                Ok(subscription) => return Some(subscription),
                Err(BrokerError::Closed) => return None,
                Err(error) if !warned => {
                    warned = true;
                    tracing::warn!(queue = self.queue.name, %error, "cannot consume; retrying until it works");
                }
                Err(_) => {}
            }
            tokio::time::sleep(pauses.next().unwrap_or(BACKOFF_MAX)).await;
        }
    }

    /// Awaits the `subscribing` future. If `stop` is cancelled, gives the future a little more time, and returns `None`
    /// if it still has not finished. Dropping the future immediately would leak the consumer, its channel and its
    /// deliveries inside lapin.
    pub(super) async fn unless_stopped<T>(
        &self,
        stop: &CancellationToken,
        subscribing: impl Future<Output = T>,
    ) -> Option<T> {
        tokio::select! {
            biased;
            subscribed = subscribing => return Some(subscribed),
            () = async { stop.cancelled().await; tokio::time::sleep(CLOSE_TIMEOUT).await } => {}
        }
        self.close_unfinished().await;
        None
    }

    /// Requests a consumer on a new channel. `None` if the queue still has no leader after enough checks.
    async fn consume(
        &self,
        session: &Session,
        name: &ShortString,
        checks: &mut u32,
    ) -> Option<lapin::Result<(Channel, lapin::Consumer)>> {
        let is_quorum = matches!(self.queue.kind, QueueKind::Quorum { .. });
        let mut consuming = pin!(session.answer(async {
            let channel = session.channel().await?;
            *self.unfinished.lock() = Some(channel.clone());
            // Set the prefetch per consumer, because quorum queues refuse a per-channel prefetch.
            channel.basic_qos(self.prefetch, BasicQosOptions { global: false }).await?;
            let consume = BasicConsumeOptions::default();
            let deliveries = channel.basic_consume(name.clone(), "".into(), consume, FieldTable::default()).await?;
            Ok((channel, deliveries))
        }));
        loop {
            tokio::select! {
                biased;
                answer = &mut consuming => return Some(answer),
                () = leader_check(), if is_quorum => {
                    *checks += 1;
                    if *checks == LEADER_CHECKS {
                        return None;
                    }
                }
            }
        }
    }

    /// Deletes a queue that has no leader and cannot elect one; the next attempt declares it again. RabbitMQ 3.10
    /// leaves such a queue when it is killed shortly after it created the queue
    /// (`docs/internals/decisions/rabbitmq.md`). Nothing can be read from the queue or added to it. Losing its messages
    /// is like losing the broker's disk, which every protocol rule tolerates.
    async fn recreate_queue(&self, session: &Session) {
        tracing::error!(queue = self.queue.name, "the queue has no leader: deleting it to create it again");
        let deleting = session.on_own_channel(async |channel| {
            channel.queue_delete(self.queue.name.as_str().into(), QueueDeleteOptions::default()).await
        });
        if let Err(error) = deleting.await {
            tracing::warn!(queue = self.queue.name, %error, "cannot delete a queue without a leader");
            // Pause and let the caller retry. Another process may have deleted the queue first, which closes the
            // connections of the consumers waiting on it. If the queue still has no leader, the next attempt detects
            // that.
            session.pause().await;
        }
        self.close_unfinished().await;
    }

    /// Closes the channel of an abandoned request. The broker confirms the close only after it has responded to the
    /// request, which can take long if the queue is slow. The channel is closed even if we stop waiting for the
    /// confirmation.
    async fn close_unfinished(&self) {
        let channel = self.unfinished.lock().take();
        if let Some(channel) = channel {
            let closing = channel.close(200, "given up".into());
            if tokio::time::timeout(CLOSE_TIMEOUT, closing).await.is_err() {
                tracing::debug!(queue = self.queue.name, "the broker closes an abandoned channel later");
            }
        }
    }
}

/// Sleeps for the duration of one leader check. It counts only seconds in which this process was running, because a
/// process that was suspended must first read the responses that arrived in the meantime.
async fn leader_check() {
    for _ in 0..LEADER_CHECK_SECS {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
