//! Counts the messages that are waiting in a queue.

use std::time::{Duration, Instant};

use lapin::options::{BasicQosOptions, QueueDeclareOptions};
use lapin::types::{FieldTable, ShortString};

use super::address;
use super::link::Link;
use super::session::{NOT_FOUND, Session, reply_code};
use crate::broker::BrokerError;
use crate::topology::Queue;

/// The response time below which a message count of zero is trusted. RabbitMQ waits 250 ms for a quorum queue's
/// numbers, and then reports zeros (`rabbit_quorum_queue:stat`). A zero that arrives sooner than this limit is a real
/// count. The limit is a little below 250 ms, because the two clocks differ.
const ANSWERED_WITHIN: Duration = Duration::from_millis(200);
/// How long to keep asking while the broker responds late with a count of zero. After this time the zero is accepted,
/// because the broker might be far away, or the queue might have no leader. This is much longer than a leader election,
/// which takes a second.
const PATIENCE: Duration = Duration::from_secs(20);

/// The number of messages waiting in a queue, or 0 if the queue does not exist.
pub(super) async fn waiting(link: &Link, queue: &Queue) -> Result<u32, BrokerError> {
    let name = address::name(&queue.name)?;
    let mut late = Duration::ZERO;
    loop {
        let session = link.session().await?;
        match ask(&session, name.clone()).await {
            Ok(answer) => {
                late += answer.took;
                if answer.is_the_queues_own() || late > PATIENCE {
                    return Ok(answer.messages);
                }
                // Retry without a pause, because the broker has already waited.
            }
            Err(error) if reply_code(&error) == Some(NOT_FOUND) => return Ok(0),
            Err(error) => session.pause_or_fail(&error, &queue.exchange).await?,
        }
    }
}

struct Answer {
    messages: u32,
    consumers: u32,
    /// How long the broker took to respond, excluding the network round trip.
    took: Duration,
}

impl Answer {
    /// Whether the counts really come from the queue. For a queue that does not answer in time, RabbitMQ reports
    /// neither messages nor consumers.
    fn is_the_queues_own(&self) -> bool {
        self.messages > 0 || self.consumers > 0 || self.took < ANSWERED_WITHIN
    }
}

async fn ask(session: &Session, queue: ShortString) -> lapin::Result<Answer> {
    let request = session.on_own_channel(async |channel| {
        // A request that involves no queue measures the round trip.
        let began = Instant::now();
        channel.basic_qos(1, BasicQosOptions::default()).await?;
        let asked = Instant::now();
        let round_trip = began.elapsed();
        let passive = QueueDeclareOptions { passive: true, ..Default::default() };
        let queue = channel.queue_declare(queue, passive, FieldTable::default()).await?;
        let took = asked.elapsed().saturating_sub(round_trip);
        Ok(Answer { messages: queue.message_count(), consumers: queue.consumer_count(), took })
    });
    request.await
}
