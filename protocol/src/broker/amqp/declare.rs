//! Declares queues, their exchanges and bindings.

use std::collections::BTreeMap;

use lapin::options::{ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions};
use lapin::types::{FieldTable, LongString};
use lapin::{Channel, ExchangeKind};
use parking_lot::Mutex;

use super::address;
use super::session::{PRECONDITION_FAILED, Session, lost, reply_code};
use crate::broker::BrokerError;
use crate::broker::error::declared_otherwise;
use crate::topology::{Queue, QueueKind};

/// The first major version of RabbitMQ in which quorum queues have a default delivery limit, of 20. From this version
/// on, we turn the limit off by declaring it as -1.
///
/// We must check the server's version instead of simply trying -1. Older versions have no default limit, and 3.10
/// accepts -1 but then drops a message the first time that it is requeued (tested with 3.10.8).
const LIMITED_BY_DEFAULT_SINCE: u32 = 4;

/// The queues that this process has declared. Every new connection declares them again, in case the broker has lost its
/// disk.
#[derive(Default)]
pub(super) struct Declared {
    /// The queues by name. The map is bounded by the number of queues that a process uses.
    queues: Mutex<BTreeMap<String, Queue>>,
}

impl Declared {
    /// Declares the queues. If some already exist with different settings, the rest are still declared, and a single
    /// error lists the conflicting queues.
    pub(super) async fn declare(&self, session: &Session, queues: &[Queue]) -> Result<(), BrokerError> {
        let mut channel = session.channel().await.map_err(|error| lost(&error))?;
        let mut differ = Vec::new();
        let mut first = None;
        for queue in queues {
            match declare_one(session, &mut channel, queue).await? {
                None => drop(self.queues.lock().insert(queue.name.clone(), queue.clone())),
                Some(difference) => {
                    differ.push(queue);
                    first.get_or_insert(difference);
                }
            }
        }
        session.answer(channel.close(200, "done".into())).await.map_err(|error| lost(&error))?;
        match first {
            None => Ok(()),
            Some(difference) => Err(refusal(session, &differ, &difference)),
        }
    }

    /// Declares all queues again. Only warns about a queue that now exists with other settings, so that the others stay
    /// usable.
    pub(super) async fn restore(&self, session: &Session) -> Result<(), BrokerError> {
        let queues: Vec<Queue> = self.queues.lock().values().cloned().collect();
        for queue in queues {
            match self.declare(session, std::slice::from_ref(&queue)).await {
                Err(error @ BrokerError::Refused { .. }) => {
                    tracing::warn!(%error, "a queue now exists with different settings");
                }
                other => other?,
            }
        }
        Ok(())
    }

    /// Removes a queue from the set that is declared again after a reconnect.
    pub(super) fn forget(&self, queue: &str) {
        self.queues.lock().remove(queue);
    }

    pub(super) fn contains(&self, queue: &str) -> bool {
        self.queues.lock().contains_key(queue)
    }
}

/// Declares a queue, trying each suitable queue type (classic or quorum) until the broker accepts one. If the broker
/// refuses every type, returns its message about how the existing queue differs. `channel` is open afterwards in both
/// cases.
async fn declare_one(session: &Session, channel: &mut Channel, queue: &Queue) -> Result<Option<String>, BrokerError> {
    let name = address::name(&queue.name)?;
    let exchange = address::name(&queue.exchange)?;
    let key = address::name(&queue.routing_key)?;
    // Always specify the queue type. Otherwise RabbitMQ uses the virtual host's default type, which may have changed
    // since the queue was created. The expiring heartbeat queue may have either type, because earlier versions of
    // Longshore created it with that default, which can be `quorum`.
    let types: &[&str] = match queue.kind {
        QueueKind::Quorum { .. } => &["quorum"],
        QueueKind::Expiring { .. } => &["classic", "quorum"],
    };
    let mut difference = None;
    for queue_type in types {
        let declaring = async {
            let durable = ExchangeDeclareOptions { durable: true, ..Default::default() };
            channel.exchange_declare(exchange.clone(), ExchangeKind::Direct, durable, FieldTable::default()).await?;
            let durable = QueueDeclareOptions { durable: true, ..Default::default() };
            let arguments = arguments(queue, queue_type, session.server.major());
            channel.queue_declare(name.clone(), durable, arguments).await?;
            let name = name.clone();
            let exchange = exchange.clone();
            let key = key.clone();
            channel.queue_bind(name, exchange, key, QueueBindOptions::default(), FieldTable::default()).await
        };
        match session.answer(declaring).await {
            Ok(()) => return Ok(None),
            // Keeps the last error: an earlier one may say only that the type differs.
            Err(error) if reply_code(&error) == Some(PRECONDITION_FAILED) => difference = Some(error.to_string()),
            Err(error) => return Err(session.explain(&error, &queue.exchange)),
        }
        // Open a new channel, because the broker closed the old one when it refused the declaration.
        *channel = session.channel().await.map_err(|error| lost(&error))?;
    }
    Ok(difference)
}

/// The error for queues that exist with other settings, with the command that deletes them. `difference` says how the
/// first of the queues differs.
fn refusal(session: &Session, differ: &[&Queue], difference: &str) -> BrokerError {
    let names: Vec<&str> = differ.iter().map(|queue| queue.name.as_str()).collect();
    let (others, them) = if names.len() > 1 {
        (format!(", and so do {}", names[1..].join(", ")), "them")
    } else {
        (String::new(), "it")
    };
    // If an expiring queue differs, suggest checking the workers' lease duration. The lease sets that queue's TTL, and
    // is the only queue setting that comes from the command line.
    let is_lease = differ.iter().any(|queue| matches!(queue.kind, QueueKind::Expiring { .. }));
    let lease = if is_lease { "start the whole fleet with the same lease, or " } else { "" };
    let delete = session.account.delete(&names);
    declared_otherwise(
        names[0],
        difference,
        &format!("{others}; {lease}delete {them} with {delete}, which loses only dead letters"),
    )
}

fn arguments(queue: &Queue, queue_type: &str, server_major: u32) -> FieldTable {
    let text = |text: &str| LongString::from(text).into();
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), text(queue_type));
    match &queue.kind {
        QueueKind::Quorum { delivery_limit: Some(limit) } => {
            arguments.insert("x-delivery-limit".into(), i64::from(*limit).into());
        }
        QueueKind::Quorum { delivery_limit: None } if server_major >= LIMITED_BY_DEFAULT_SINCE => {
            arguments.insert("x-delivery-limit".into(), (-1_i64).into());
        }
        QueueKind::Quorum { delivery_limit: None } => {}
        QueueKind::Expiring { ttl } => {
            let ttl_ms = i64::try_from(ttl.as_millis()).unwrap_or(i64::MAX);
            arguments.insert("x-message-ttl".into(), ttl_ms.into());
        }
    }
    if let Some(letters) = &queue.dead_letters {
        // Send dead letters through the default exchange (the empty name), which routes to any queue by the queue's
        // name.
        arguments.insert("x-dead-letter-exchange".into(), text(""));
        arguments.insert("x-dead-letter-routing-key".into(), text(letters));
    }
    arguments
}

#[cfg(test)]
mod tests {
    use lapin::types::AMQPValue;

    use super::*;
    use crate::ids::Shard;
    use crate::topology::Topology;

    #[test]
    fn results_have_no_delivery_limit_on_any_version() {
        let events = Topology::new("t", std::time::Duration::from_secs(30)).events(Shard(0));
        let limit = |major| arguments(&events, "quorum", major).inner().get("x-delivery-limit").cloned();
        assert_eq!(limit(3), None);
        assert_eq!(limit(4), Some(AMQPValue::LongLongInt(-1)));
    }
}
