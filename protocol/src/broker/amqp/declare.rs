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

/// The major version of RabbitMQ from which a quorum queue has a delivery limit of 20 unless it is declared with -1
/// (none). Older versions have no limit by default, and 3.10 treats -1 as a limit: it loses a message at its first
/// return (tried with 3.10.8). So we decide by the server's version and never by trying.
const LIMITED_BY_DEFAULT_SINCE: u32 = 4;

/// The queues that this process has declared. Every new connection declares them again, in case the broker has lost its
/// disk.
#[derive(Default)]
pub(super) struct Declared {
    /// The queues by name. The map is bounded by the number of queues that a process uses.
    queues: Mutex<BTreeMap<String, Queue>>,
}

impl Declared {
    /// Declares these queues. Declares all of them even if some exist with other settings, and returns one error that
    /// names those.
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
                Err(error @ BrokerError::Refused { .. }) => tracing::warn!(%error, "a queue now has other settings"),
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

/// Declares a queue with the first of its possible types that the broker accepts. If it accepts none, returns the
/// broker's error message about how the existing queue differs. The channel is open afterwards.
async fn declare_one(session: &Session, channel: &mut Channel, queue: &Queue) -> Result<Option<String>, BrokerError> {
    let name = address::name(&queue.name)?;
    let exchange = address::name(&queue.exchange)?;
    let key = address::name(&queue.routing_key)?;
    // The type is always explicit. Without it, RabbitMQ uses the virtual host's default, which may have changed since
    // the queue was created. Where that was `quorum`, earlier versions of Longshore created a quorum queue for the
    // heartbeats.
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
    // Suggest checking the lease, which is the only queue setting that comes from the command line.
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
        // The default exchange routes to every queue by its name.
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
