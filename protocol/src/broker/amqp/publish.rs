//! Publishes batches of messages. A batch succeeds once the broker has confirmed every message and has returned none as
//! unroutable (P2).

use futures_util::future::{join_all, maybe_done};
use futures_util::poll;
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions};
use lapin::types::{AMQPValue, FieldTable, LongString, ShortString};
use lapin::{BasicProperties, Channel, Confirmation, PublisherConfirm};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::address;
use super::link::Link;
use super::session::{NOT_FOUND, Session, reply_code};
use crate::broker::{BrokerError, Outgoing, PublishError};

/// How many batches are published concurrently. More would only wait for the socket. The broker allows 2,047 channels
/// on a connection.
const BATCHES_MAX: usize = 32;

/// The delivery mode with which RabbitMQ writes a message to disk before it confirms it.
const PERSISTENT: u8 = 2;

/// The delivery mode with which a classic queue confirms a message without writing it to disk.
const TRANSIENT: u8 = 1;

/// How many messages are handed to lapin before waiting for them to be written. The number is limited, because lapin
/// copies their bodies.
const TOGETHER: usize = 32;

pub(super) struct Publisher {
    link: Link,
    permits: Semaphore,
    /// A pool of idle channels in confirm mode, each with the sequence number of its connection. Concurrent batches
    /// never share a channel, because lapin reports an unroutable message with the channel's next confirm, which could
    /// belong to another batch.
    idle: Mutex<Vec<(u64, Channel)>>,
}

impl Publisher {
    pub(super) fn new(link: Link) -> Self {
        Self { link, permits: Semaphore::new(BATCHES_MAX), idle: Mutex::default() }
    }

    pub(super) async fn publish(&self, messages: &[Outgoing]) -> Result<(), PublishError> {
        let Some(first) = messages.first() else { return Ok(()) };
        let ready = messages
            .iter()
            .enumerate()
            .map(|(index, message)| Ready::new(index, message))
            .collect::<Result<Vec<_>, _>>()?;
        let _permit = self.permits.acquire().await.map_err(|_| BrokerError::Closed)?;
        let (session, channel) = loop {
            let session = self.link.session().await?;
            match self.channel(&session).await {
                Ok(channel) => break (session, channel),
                // No message was sent, so retry on the next connection. Pause first, because the task that reconnects
                // might not have noticed yet that this connection has ended.
                Err(error) => session.pause_or_fail(&error, &first.to.exchange).await?,
            }
        };
        let outcome = tokio::select! {
            biased;
            outcome = send(&session, &channel, &ready) => outcome,
            () = session.ended.cancelled() => {
                Err(BrokerError::Lost { reason: "it ended before all messages were confirmed".to_owned() }.into())
            }
        };
        if channel.status().connected() && !matches!(outcome, Err(PublishError::Broker(_))) {
            self.idle.lock().push((session.number, channel));
        }
        outcome
    }

    /// A channel in confirm mode for one batch.
    async fn channel(&self, session: &Session) -> lapin::Result<Channel> {
        {
            let mut idle = self.idle.lock();
            idle.retain(|(number, channel)| *number == session.number && channel.status().connected());
            if let Some((_, channel)) = idle.pop() {
                return Ok(channel);
            }
        }
        let channel = session.channel().await?;
        session.answer(channel.confirm_select(ConfirmSelectOptions::default())).await?;
        Ok(channel)
    }
}

/// A message in lapin's types.
struct Ready<'a> {
    message: &'a Outgoing,
    exchange: ShortString,
    routing_key: ShortString,
    properties: BasicProperties,
}

impl<'a> Ready<'a> {
    fn new(index: usize, message: &'a Outgoing) -> Result<Self, BrokerError> {
        let mut headers = FieldTable::default();
        for (key, text) in &message.headers {
            headers.insert(address::name(key)?, AMQPValue::LongString(LongString::from(text.as_str())));
        }
        let properties = BasicProperties::default()
            .with_delivery_mode(if message.is_persistent { PERSISTENT } else { TRANSIENT })
            .with_content_type("application/json".into())
            // Use the index in the batch as the message id, to identify the message if the broker returns it as
            // unroutable.
            .with_message_id(address::name(&index.to_string())?)
            .with_headers(headers);
        Ok(Self {
            message,
            exchange: address::name(&message.to.exchange)?,
            routing_key: address::name(&message.to.routing_key)?,
            properties,
        })
    }

    async fn send(&self, channel: &Channel) -> lapin::Result<PublisherConfirm> {
        let mandatory = BasicPublishOptions { mandatory: true, ..Default::default() };
        let exchange = self.exchange.clone();
        let key = self.routing_key.clone();
        channel.basic_publish(exchange, key, mandatory, &self.message.body, self.properties.clone()).await
    }
}

/// Sends all messages, then waits for all confirms.
async fn send(session: &Session, channel: &Channel, batch: &[Ready<'_>]) -> Result<(), PublishError> {
    let mut confirms = Vec::with_capacity(batch.len());
    for together in batch.chunks(TOGETHER) {
        for sent in send_together(channel, together).await {
            confirms.push(sent.map_err(|error| not_sent(session, batch, &error))?);
        }
    }
    let mut returned: Option<usize> = None;
    let mut rejected: Option<usize> = None;
    let mut failed = None;
    for (index, confirm) in join_all(confirms).await.into_iter().enumerate() {
        let first = |so_far: Option<usize>, index: usize| Some(so_far.map_or(index, |so_far| so_far.min(index)));
        match confirm {
            // Identify an unroutable message by its message id, not by its position. When one confirm covers several
            // messages, lapin reports the unroutable messages in any order.
            Ok(Confirmation::Ack(Some(message)) | Confirmation::Nack(Some(message))) => {
                let which = message.properties.message_id().as_ref().and_then(|id| id.as_str().parse().ok());
                returned = first(returned, which.unwrap_or(index));
            }
            Ok(Confirmation::Ack(None)) => {}
            Ok(Confirmation::Nack(None) | Confirmation::NotRequested) => rejected = first(rejected, index),
            Err(error) => failed = failed.or(Some(error)),
        }
    }
    match (failed, returned, rejected) {
        (Some(error), ..) => Err(not_sent(session, batch, &error)),
        (None, Some(index), _) => Err(PublishError::Returned { index, address: batch[index].message.to.clone() }),
        (None, None, Some(index)) => Err(PublishError::Rejected { index }),
        (None, None, None) => Ok(()),
    }
}

/// Hands all messages to lapin, in order, before it waits until they are written. If they were sent one at a time, each
/// message would cost a write of its own and two hops to the connection's thread.
async fn send_together(channel: &Channel, batch: &[Ready<'_>]) -> Vec<lapin::Result<PublisherConfirm>> {
    let mut sending = Vec::with_capacity(batch.len());
    for ready in batch {
        let mut message = Box::pin(maybe_done(ready.send(channel)));
        // Poll once, because the first poll hands the message to lapin.
        let _ = poll!(&mut message);
        sending.push(message);
    }
    join_all(sending.iter_mut()).await;
    sending.iter_mut().filter_map(|message| message.as_mut().take_output()).collect()
}

/// Converts lapin's error. If an exchange does not exist, the broker closes the channel; for callers that is the same
/// as an address without a queue.
fn not_sent(session: &Session, batch: &[Ready<'_>], error: &lapin::Error) -> PublishError {
    let text = error.to_string();
    let missing = |ready: &Ready<'_>| text.contains(&format!("'{}'", ready.message.to.exchange));
    match (reply_code(error), batch.iter().position(missing)) {
        (Some(NOT_FOUND), Some(index)) => PublishError::Returned { index, address: batch[index].message.to.clone() },
        _ => session.explain(error, &batch[0].message.to.exchange).into(),
    }
}
