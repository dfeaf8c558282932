//! Counts the messages that are waiting in a queue.

use std::time::{Duration, Instant};

use lapin::options::{BasicQosOptions, QueueDeclareOptions};
use lapin::types::{FieldTable, ShortString};

use super::address;
use super::link::Link;
use super::session::{NOT_FOUND, Session, reply_code};
use crate::broker::BrokerError;
use crate::topology::Queue;

/// A message count of zero is trusted only if the broker responds within this time. If a quorum queue does not supply
/// its counts within 250 ms, RabbitMQ reports zeros instead (`rabbit_quorum_queue:stat`). The limit is a little below
/// 250 ms, because our clock and the broker's differ.
const ANSWERED_WITHIN: Duration = Duration::from_millis(200);
/// How long to retry while the broker keeps responding slowly with a count of zero, which may be a timeout rather than
/// the real count. After this time the zero is accepted, because the broker might be far away, or the queue might have
/// no leader. This is much longer than a leader election, which takes a second.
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
        // Measure the network round trip by timing a request that involves no queue.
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
