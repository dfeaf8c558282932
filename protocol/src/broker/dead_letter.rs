//! Dead letters: messages that could not be read (P1).

use super::{Broker, Delivery, Outgoing, PublishError};
use crate::metric::{MetricDoc, counter};
use crate::topology::Topology;
use crate::wire::Unreadable;

/// The header of a dead letter that contains the reason. We publish our dead letters ourselves, because `basic.reject`
/// has no place for a reason. Messages that the broker itself moves to the dead-letter queue lack this header.
pub const REASON_HEADER: &str = "x-longshore-reason";

/// The header of a dead letter that names the queue from which it was removed.
pub const QUEUE_HEADER: &str = "x-longshore-queue";

/// Describes the metric that [`dead_letter`] records. Every process that consumes messages lists it in its table of
/// metrics.
pub const DEAD_LETTERS_METRIC: MetricDoc = counter(
    "longshore_dead_letters_total",
    "Unreadable messages moved to the dead-letter queue, by the type of queue they came from",
    &[("queue", &Topology::PURPOSES)],
);

/// The maximum length of the reason in a dead letter's header. The reason may quote an arbitrarily long part of the
/// message, such as an unknown `type`. If the headers exceeded one AMQP frame (128 KiB with RabbitMQ), the broker would
/// refuse the dead letter, and the unreadable message would keep blocking its consumer.
const REASON_BYTES_MAX: usize = 1024;

/// The maximum size of the headers that are kept from the original message. Together with our own headers, they must
/// fit into one frame.
const HEADERS_BYTES_MAX: usize = 64 * 1024;

/// Moves a delivery that cannot be read to the dead letters, so that it does not block its consumer (P1).
///
/// Publishes the message with the reason, waits for the confirm, then acks it. A crash in between leaves it in both
/// queues, so it is never lost. After an error the message is back in its original queue.
pub async fn dead_letter(
    broker: &dyn Broker,
    topology: &Topology,
    mut delivery: Delivery,
    reason: &Unreadable,
) -> Result<(), PublishError> {
    let queue = delivery.queue().to_owned();
    let reason = shorten(reason.to_string());
    tracing::warn!(queue, reason, "moved an unreadable message to the dead letters");
    let mut letter = Outgoing::new(topology.dead_letters().address(), std::mem::take(&mut delivery.body));
    letter.headers = std::mem::take(&mut delivery.headers);
    if letter.headers.iter().map(|(key, text)| key.len() + text.len()).sum::<usize>() > HEADERS_BYTES_MAX {
        letter.headers.clear();
    }
    letter.headers.insert(REASON_HEADER.to_owned(), reason);
    let purpose = topology.purpose(&queue);
    letter.headers.insert(QUEUE_HEADER.to_owned(), queue);
    if let Err(error) = publish(broker, topology, letter).await {
        // Requeue the message, because it could not be published as a dead letter. An unacked delivery would use up a
        // part of the consumer's prefetch until the connection ends.
        if let Err(error) = delivery.requeue().await {
            tracing::debug!(%error, "the connection of an unreadable message is gone: the broker redelivers it");
        }
        return Err(error);
    }
    metrics::counter!(DEAD_LETTERS_METRIC.name, "queue" => purpose).increment(1);
    Ok(delivery.ack().await?)
}

/// Publishes a dead letter. Declares the queue again if it was deleted.
async fn publish(broker: &dyn Broker, topology: &Topology, letter: Outgoing) -> Result<(), PublishError> {
    match broker.publish(vec![letter.clone()]).await {
        Err(PublishError::Returned { .. }) => {
            broker.declare(&[topology.dead_letters()]).await?;
            broker.publish(vec![letter]).await
        }
        done => done,
    }
}

fn shorten(mut text: String) -> String {
    if text.len() > REASON_BYTES_MAX {
        text.truncate(text.floor_char_boundary(REASON_BYTES_MAX));
        text.push('…');
    }
    text
}
