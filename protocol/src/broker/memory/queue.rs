//! Stores the messages of one queue of the in-memory broker. Consumers and locking are in `server`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tokio::time::Instant;

use crate::topology::{Queue, QueueKind};

/// How many bytes a queue holds before publishers wait: eight steps on one machine, each with the 8 MiB that P15 allows
/// in the broker. Only the output queue comes near this limit.
pub const QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A message as it was published.
#[derive(Debug)]
pub(super) struct Message {
    pub(super) body: Vec<u8>,
    pub(super) headers: BTreeMap<String, String>,
}

impl Message {
    /// The message's approximate size in memory.
    pub(super) fn bytes(&self) -> usize {
        self.body.len() + self.headers.iter().map(|(key, text)| key.len() + text.len()).sum::<usize>()
    }
}

/// A message that waits in a queue, or was delivered and not acked.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) message: Arc<Message>,
    /// How often the message was requeued. If this is above 0, the message is marked as redelivered.
    pub(super) returns: u32,
    expires: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct QueueState {
    pub(super) declared: Queue,
    /// The requeued messages. They are delivered before new messages, as in a quorum queue.
    returned: VecDeque<Entry>,
    ready: VecDeque<Entry>,
    /// The size of all messages that are not acked, delivered or not.
    bytes: usize,
}

impl QueueState {
    pub(super) fn new(declared: Queue) -> Self {
        Self { declared, returned: VecDeque::new(), ready: VecDeque::new(), bytes: 0 }
    }

    /// Whether a message of this size fits. An empty queue accepts a message of any size.
    pub(super) fn has_room(&mut self, bytes: usize, now: Instant) -> bool {
        self.expire(now);
        self.bytes == 0 || self.bytes + bytes <= QUEUE_BYTES_MAX
    }

    pub(super) fn put(&mut self, message: Arc<Message>, now: Instant) {
        self.bytes += message.bytes();
        let expires = match self.declared.kind {
            QueueKind::Expiring { ttl } => Some(now + ttl),
            QueueKind::Quorum { .. } => None,
        };
        self.ready.push_back(Entry { message, returns: 0, expires });
    }

    /// Takes the next message. The message counts towards the queue's size until it is [removed](Self::remove).
    pub(super) fn take(&mut self, now: Instant) -> Option<Entry> {
        self.expire(now);
        self.returned.pop_front().or_else(|| self.ready.pop_front())
    }

    /// Puts a delivered message back into the queue. If the message has exceeded the delivery limit, returns it
    /// instead, so that the caller can dead-letter it.
    pub(super) fn take_back(&mut self, mut entry: Entry) -> Option<Arc<Message>> {
        entry.returns += 1;
        if let QueueKind::Quorum { delivery_limit: Some(limit) } = self.declared.kind
            && entry.returns > limit
        {
            self.remove(&entry);
            return Some(entry.message);
        }
        self.returned.push_back(entry);
        None
    }

    /// Frees the room of a message that was acked or dead-lettered.
    pub(super) fn remove(&mut self, entry: &Entry) {
        self.bytes = self.bytes.saturating_sub(entry.message.bytes());
    }

    /// How many messages are waiting.
    pub(super) fn len(&mut self, now: Instant) -> usize {
        self.expire(now);
        self.returned.len() + self.ready.len()
    }

    /// Drops expired messages, only at the head of the queue, as RabbitMQ does. Every access calls this first, so no
    /// timer is needed.
    fn expire(&mut self, now: Instant) {
        for entries in [&mut self.returned, &mut self.ready] {
            let expired = |entry: &mut Entry| entry.expires.is_some_and(|at| at <= now);
            while let Some(entry) = entries.pop_front_if(expired) {
                self.bytes = self.bytes.saturating_sub(entry.message.bytes());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn queue(kind: QueueKind) -> QueueState {
        QueueState::new(Queue {
            name: "q".to_owned(),
            kind,
            exchange: "x".to_owned(),
            routing_key: "k".to_owned(),
            dead_letters: None,
        })
    }

    fn message(bytes: usize) -> Arc<Message> {
        Arc::new(Message { body: vec![0; bytes], headers: BTreeMap::new() })
    }

    #[test]
    fn a_message_uses_room_until_it_is_acked_or_expires() {
        let mut queue = queue(QueueKind::Expiring { ttl: Duration::from_secs(30) });
        let now = Instant::now();
        queue.put(message(10), now);
        queue.put(message(20), now);
        queue.put(message(30), now + Duration::from_secs(1));
        let taken = queue.take(now).unwrap();
        assert_eq!(queue.bytes, 60, "an unacked message still uses room");
        assert!(queue.take_back(taken).is_none());
        assert_eq!(queue.len(now + Duration::from_secs(30)), 1);
        assert_eq!(queue.bytes, 30);
        let last = queue.take(now).unwrap();
        queue.remove(&last);
        assert_eq!(queue.bytes, 0);
    }

    #[test]
    fn an_empty_queue_accepts_a_message_of_any_size() {
        let mut queue = queue(QueueKind::Quorum { delivery_limit: None });
        let now = Instant::now();
        assert!(queue.has_room(QUEUE_BYTES_MAX + 1, now));
        queue.put(message(QUEUE_BYTES_MAX + 1), now);
        assert!(!queue.has_room(1, now));
    }
}
