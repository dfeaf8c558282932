//! The state of the in-memory broker. All queues and consumers are behind one lock, which is never held across an
//! await.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::queue::{Entry, Message, QueueState};
use crate::broker::error::declared_otherwise;
use crate::broker::{BrokerError, Outgoing};
use crate::topology::{Address, Queue};

/// How long a publish waits for room before it is rejected. This ends a deadlock: in one process, the task that
/// publishes may be the one that should consume from the full queue.
pub(super) const ROOM_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Server {
    state: Mutex<ServerState>,
    /// Notified when a queue may have room again.
    room: Notify,
    room_timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct ConsumerId(u64);

#[derive(Debug, Default)]
struct ServerState {
    queues: HashMap<String, QueueState>,
    bindings: HashMap<Address, BTreeSet<String>>,
    /// The consumers in the order of their creation, so that their messages are also requeued in a fixed order.
    consumers: BTreeMap<ConsumerId, ConsumerState>,
    connections: BTreeSet<u64>,
    /// The last number given to a connection, a consumer or a delivery.
    last_number: u64,
}

#[derive(Debug)]
struct ConsumerState {
    connection: u64,
    queue: String,
    prefetch: usize,
    /// The sequence number of the last delivery to this consumer. The next message goes to the consumer with the lowest
    /// number, which has waited longest.
    served: u64,
    /// Unacked deliveries, in order. INVARIANT: at most `prefetch`.
    unacked: BTreeMap<u64, Entry>,
    /// The unacked deliveries that `next` has not returned yet.
    inbox: VecDeque<u64>,
    status: Status,
    changed: Arc<Notify>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    /// The consumer receives deliveries.
    Open,
    /// The consumer receives no more deliveries. Its unacked deliveries can still be acked.
    Cancelled,
    /// The consumer's own connection deleted the queue.
    QueueGone,
}

/// What happened to a published message.
pub(super) enum Routing {
    Routed,
    Returned(Address),
    Rejected,
}

/// A delivery that `next` returns.
pub(super) struct Taken {
    pub(super) tag: u64,
    pub(super) message: Arc<Message>,
    pub(super) redelivered: bool,
}

impl Server {
    /// A server without queues. `room_timeout` is [`ROOM_TIMEOUT`], except in tests.
    pub(super) fn new(room_timeout: Duration) -> Self {
        Self { state: Mutex::default(), room: Notify::new(), room_timeout }
    }

    pub(super) fn connect(&self) -> u64 {
        let mut state = self.state.lock();
        let number = state.next_number();
        state.connections.insert(number);
        number
    }

    pub(super) fn is_open(&self, connection: u64) -> bool {
        self.state.lock().connections.contains(&connection)
    }

    pub(super) fn declare(&self, connection: u64, queue: &Queue) -> Result<(), BrokerError> {
        let mut state = self.lock_open(connection)?;
        let existing = state.queues.entry(queue.name.clone()).or_insert_with(|| QueueState::new(queue.clone()));
        let Queue { kind, dead_letters, .. } = &existing.declared;
        if (kind, dead_letters) != (&queue.kind, &queue.dead_letters) {
            return Err(declared_otherwise(&queue.name, &format!("{kind:?}, {dead_letters:?}"), "; delete it"));
        }
        state.bindings.entry(queue.address()).or_default().insert(queue.name.clone());
        Ok(())
    }

    /// Publishes a message. If a queue is full, waits for room until the timeout.
    pub(super) async fn publish(&self, connection: u64, outgoing: Outgoing) -> Result<Routing, BrokerError> {
        let Outgoing { to, body, headers, .. } = outgoing;
        let message = Arc::new(Message { body, headers });
        let started = Instant::now();
        loop {
            let mut room = std::pin::pin!(self.room.notified());
            // Register for the notification before checking for room, so that an ack right after the check still wakes
            // this task.
            room.as_mut().enable();
            if let Some(routing) = self.lock_open(connection)?.route(&to, &message) {
                return Ok(routing);
            }
            let left = self.room_timeout.saturating_sub(started.elapsed());
            if tokio::time::timeout(left, room).await.is_err() {
                return Ok(Routing::Rejected);
            }
        }
    }

    pub(super) fn consume(&self, connection: u64, queue: &str, prefetch: usize) -> Result<ConsumerId, BrokerError> {
        let mut state = self.lock_open(connection)?;
        let id = ConsumerId(state.next_number());
        let consumer = ConsumerState {
            connection,
            queue: queue.to_owned(),
            prefetch,
            served: 0,
            unacked: BTreeMap::new(),
            inbox: VecDeque::new(),
            status: Status::Open,
            changed: Arc::default(),
        };
        state.consumers.insert(id, consumer);
        state.deliver(queue);
        Ok(id)
    }

    pub(super) async fn next(&self, id: ConsumerId) -> Option<Taken> {
        loop {
            let changed = {
                let mut state = self.state.lock();
                let consumer = state.consumers.get_mut(&id)?;
                if let Some(tag) = consumer.inbox.pop_front() {
                    let entry = &consumer.unacked[&tag];
                    let message = Arc::clone(&entry.message);
                    let redelivered = entry.returns > 0;
                    return Some(Taken { tag, message, redelivered });
                }
                if consumer.status != Status::Open {
                    return None;
                }
                Arc::clone(&consumer.changed)
            };
            // No wake-up is lost. Only one task waits, and a notification that came since the check is stored.
            changed.notified().await;
        }
    }

    pub(super) fn ack(&self, id: ConsumerId, tag: u64) -> Result<(), BrokerError> {
        let mut state = self.state.lock();
        let Some((queue, entry)) = state.settle(id, tag)? else { return Ok(()) };
        if let Some(queue) = state.queues.get_mut(&queue) {
            queue.remove(&entry);
        }
        state.deliver(&queue);
        self.room.notify_waiters();
        Ok(())
    }

    pub(super) fn give_back(&self, id: ConsumerId, tag: u64) -> Result<(), BrokerError> {
        let mut state = self.state.lock();
        let Some((queue, entry)) = state.settle(id, tag)? else { return Ok(()) };
        state.take_back(&queue, [entry]);
        self.room.notify_waiters();
        Ok(())
    }

    pub(super) fn waiting(&self, connection: u64, queue: &str) -> Result<u32, BrokerError> {
        let mut state = self.lock_open(connection)?;
        let waiting = state.queues.get_mut(queue).map_or(0, |queue| queue.len(Instant::now()));
        Ok(u32::try_from(waiting).unwrap_or(u32::MAX))
    }

    pub(super) fn delete(&self, connection: u64, queue: &str) -> Result<(), BrokerError> {
        let mut state = self.lock_open(connection)?;
        let mut wanted = false;
        for consumer in state.consumers.values_mut().filter(|consumer| consumer.queue == queue) {
            consumer.unacked.clear();
            consumer.inbox.clear();
            if consumer.connection == connection {
                consumer.status = Status::QueueGone;
                consumer.changed.notify_one();
            } else {
                wanted |= consumer.status == Status::Open;
            }
        }
        let gone = state.queues.remove(queue);
        for bound in state.bindings.values_mut() {
            bound.remove(queue);
        }
        if wanted && let Some(gone) = gone {
            // Recreate the queue. This mirrors RabbitMQ, where consumers on other connections declare a deleted queue
            // again.
            state.bindings.entry(gone.declared.address()).or_default().insert(queue.to_owned());
            state.queues.insert(queue.to_owned(), QueueState::new(gone.declared));
        }
        self.room.notify_waiters();
        Ok(())
    }

    /// Stops deliveries to a consumer. Those that `next` has not returned go back to the queue.
    pub(super) fn cancel(&self, id: ConsumerId) {
        let mut state = self.state.lock();
        let Some(consumer) = state.consumers.get_mut(&id) else { return };
        if consumer.status == Status::Open {
            consumer.status = Status::Cancelled;
        }
        let back = std::mem::take(&mut consumer.inbox);
        let back: Vec<Entry> = back.iter().filter_map(|tag| consumer.unacked.remove(tag)).collect();
        let queue = consumer.queue.clone();
        state.take_back(&queue, back);
        self.room.notify_waiters();
    }

    /// Removes a consumer. Its unacked messages go back to the queue.
    pub(super) fn detach(&self, id: ConsumerId) {
        self.state.lock().remove(id);
        self.room.notify_waiters();
    }

    pub(super) fn close(&self, connection: u64) {
        let mut state = self.state.lock();
        state.connections.remove(&connection);
        // Remove all of the connection's consumers before requeueing their messages. Otherwise a requeued message could
        // be delivered to a consumer that is about to be removed.
        let removed: Vec<_> = state.consumers.extract_if(.., |_, consumer| consumer.connection == connection).collect();
        for (_, consumer) in removed {
            consumer.changed.notify_one();
            state.take_back(&consumer.queue, consumer.unacked.into_values());
        }
        // Wakes this connection's publishers that wait for room.
        self.room.notify_waiters();
    }

    fn lock_open(&self, connection: u64) -> Result<MutexGuard<'_, ServerState>, BrokerError> {
        let state = self.state.lock();
        if state.connections.contains(&connection) { Ok(state) } else { Err(BrokerError::Closed) }
    }
}

impl ServerState {
    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Puts a message into every queue that is bound to the address. `None` if one of them is full.
    fn route(&mut self, to: &Address, message: &Arc<Message>) -> Option<Routing> {
        let now = Instant::now();
        let names: Vec<String> = self.bindings.get(to).into_iter().flatten().cloned().collect();
        if names.is_empty() {
            return Some(Routing::Returned(to.clone()));
        }
        let bytes = message.bytes();
        if !names.iter().all(|name| self.queues.get_mut(name).is_none_or(|queue| queue.has_room(bytes, now))) {
            return None;
        }
        for name in &names {
            if let Some(queue) = self.queues.get_mut(name) {
                queue.put(Arc::clone(message), now);
            }
            self.deliver(name);
        }
        Some(Routing::Routed)
    }

    /// Delivers waiting messages to the consumers in turn, up to their prefetch.
    fn deliver(&mut self, name: &str) {
        let now = Instant::now();
        while let Some(queue) = self.queues.get_mut(name) {
            let next = self
                .consumers
                .iter()
                .filter(|(_, consumer)| consumer.queue == name && consumer.has_room())
                .min_by_key(|(_, consumer)| consumer.served)
                .map(|(id, _)| *id);
            let Some(id) = next else { return };
            let Some(entry) = queue.take(now) else { return };
            let tag = self.next_number();
            if let Some(consumer) = self.consumers.get_mut(&id) {
                consumer.served = tag;
                consumer.unacked.insert(tag, entry);
                consumer.inbox.push_back(tag);
                consumer.changed.notify_one();
            }
        }
    }

    /// Removes an unacked message from its consumer. `None` if its queue was deleted: then there is nothing to ack,
    /// which is no error.
    fn settle(&mut self, id: ConsumerId, tag: u64) -> Result<Option<(String, Entry)>, BrokerError> {
        let gone = || BrokerError::Lost { reason: "the connection it was delivered by was closed".to_owned() };
        let consumer = self.consumers.get_mut(&id).ok_or_else(gone)?;
        Ok(consumer.unacked.remove(&tag).map(|entry| (consumer.queue.clone(), entry)))
    }

    /// Returns messages to their queue. Dead-letters those that were returned too often.
    fn take_back(&mut self, name: &str, entries: impl IntoIterator<Item = Entry>) {
        let mut too_often = Vec::new();
        let mut letters = None;
        if let Some(queue) = self.queues.get_mut(name) {
            too_often.extend(entries.into_iter().filter_map(|entry| queue.take_back(entry)));
            letters.clone_from(&queue.declared.dead_letters);
        }
        self.deliver(name);
        let Some(letters) = letters else { return };
        for message in too_often {
            self.dead_letter(&letters, message);
        }
    }

    /// Adds a message to the dead-letter queue. Like RabbitMQ, this does not wait for room. If the dead-letter queue is
    /// full, its oldest messages are dropped.
    fn dead_letter(&mut self, letters: &str, message: Arc<Message>) {
        let now = Instant::now();
        let Some(queue) = self.queues.get_mut(letters) else { return };
        while !queue.has_room(message.bytes(), now) {
            let Some(oldest) = queue.take(now) else { break };
            tracing::warn!(queue = letters, "the queue of dead letters is full: dropped its oldest message");
            queue.remove(&oldest);
        }
        queue.put(message, now);
        self.deliver(letters);
    }

    fn remove(&mut self, id: ConsumerId) {
        if let Some(consumer) = self.consumers.remove(&id) {
            self.take_back(&consumer.queue, consumer.unacked.into_values());
        }
    }
}

impl ConsumerState {
    fn has_room(&self) -> bool {
        self.status == Status::Open && self.unacked.len() < self.prefetch
    }
}
