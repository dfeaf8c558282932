//! The server: queues, bindings, consumers, and the state of each client's connections. No function in this module
//! blocks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use longshore_protocol::broker::{BrokerError, Outgoing};
use longshore_protocol::topology::{Queue, QueueKind};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::rng::Rng;

/// What a connection is for. Each client has one of each (P2), because the server does not read publishing connections
/// during a memory alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    Publishing,
    Consuming,
}

/// A client, and the network between it and the server.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of one another")]
pub struct Client {
    /// The number of each current connection.
    pub connections: BTreeMap<Purpose, Option<u64>>,
    /// Whether messages to the client arrive.
    pub hears: bool,
    /// Whether messages from the client arrive.
    pub speaks: bool,
    /// Whether the client's process is suspended.
    pub absent: bool,
    pub closed: bool,
    /// Notified when a connection or the network changes.
    pub changed: Arc<Notify>,
}

/// A message.
#[derive(Debug)]
pub struct Entry {
    pub body: Arc<Vec<u8>>,
    pub headers: BTreeMap<String, String>,
    since: Instant,
    /// How many times the message was returned to its queue.
    pub returns: u32,
}

#[derive(Debug)]
struct QueueState {
    declared: Queue,
    ready: VecDeque<Entry>,
}

#[derive(Debug)]
pub struct ConsumerState {
    pub client: u64,
    pub queue: String,
    prefetch: usize,
    /// The sequence number of the last delivery to this consumer.
    served: u64,
    /// The unacknowledged messages. INVARIANT: there are at most `prefetch` of them.
    pub unacked: BTreeMap<u64, Entry>,
    /// The unacknowledged messages that the client has not taken, each with the time when it arrives.
    pub inbox: VecDeque<(u64, Instant)>,
    /// Whether the consumer still receives deliveries.
    pub open: bool,
    pub changed: Arc<Notify>,
}

/// The whole server.
#[derive(Debug)]
pub struct Server {
    queues: BTreeMap<String, QueueState>,
    bindings: BTreeMap<(String, String), BTreeSet<String>>,
    pub consumers: BTreeMap<u64, ConsumerState>,
    /// The consumers of each queue in round-robin order. Each entry is a consumer's `served` value and its number.
    ///
    /// INVARIANT: contains every consumer with its current `served`.
    turns: BTreeMap<String, BTreeSet<(u64, u64)>>,
    pub clients: BTreeMap<u64, Client>,
    /// The last number given to a client, connection, consumer or delivery.
    last: u64,
    pub down: bool,
    /// Whether there is a memory alarm, during which the server reads nothing from publishing connections.
    pub alarm: bool,
    /// How long a delivery takes at most.
    pub delivery_ms: u64,
    rng: Rng,
}

pub fn lost(reason: &str) -> BrokerError {
    BrokerError::Lost { reason: reason.to_owned() }
}

/// A client number that no client has.
const NOBODY: u64 = u64::MAX;

/// The kind of a queue by its name, for instance `jobs`.
pub fn kind(queue: &str) -> Option<&str> {
    queue.split('.').nth(1)
}

impl Server {
    pub fn new(rng: Rng, delivery_ms: u64) -> Self {
        Self {
            queues: BTreeMap::new(),
            bindings: BTreeMap::new(),
            consumers: BTreeMap::new(),
            turns: BTreeMap::new(),
            clients: BTreeMap::new(),
            last: 0,
            down: false,
            alarm: false,
            delivery_ms,
            rng,
        }
    }

    fn next_number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    /// Connects a new client.
    pub fn add_client(&mut self) -> u64 {
        let id = self.next_number();
        let connections =
            [(Purpose::Publishing, Some(self.next_number())), (Purpose::Consuming, Some(self.next_number()))];
        let client = Client {
            connections: connections.into_iter().collect(),
            hears: true,
            speaks: true,
            absent: false,
            closed: false,
            changed: Arc::default(),
        };
        self.clients.insert(id, client);
        id
    }

    /// Reopens a connection. Returns whether the client can stop trying.
    pub fn connect(&mut self, client: u64, purpose: Purpose) -> bool {
        let number = self.next_number();
        let down = self.down;
        let Some(state) = self.clients.get_mut(&client) else { return true };
        if down || state.closed || state.absent || !state.hears || !state.speaks {
            return state.closed;
        }
        state.connections.insert(purpose, Some(number));
        state.changed.notify_waiters();
        if purpose == Purpose::Consuming {
            let consumers = self.consumers.values().filter(|consumer| consumer.client == client && consumer.open);
            for queue in consumers.map(|consumer| consumer.queue.clone()).collect::<BTreeSet<_>>() {
                self.deliver(&queue);
            }
        }
        true
    }

    /// Closes a connection. Its unacked messages go back to their queues (P4).
    pub fn disconnect(&mut self, client: u64, purpose: Purpose) {
        let Some(state) = self.clients.get_mut(&client) else { return };
        if state.connections.insert(purpose, None).flatten().is_none() {
            return;
        }
        state.changed.notify_waiters();
        if purpose == Purpose::Consuming {
            let mut back = Vec::new();
            for consumer in self.consumers.values_mut().filter(|consumer| consumer.client == client) {
                consumer.inbox.clear();
                back.push((consumer.queue.clone(), std::mem::take(&mut consumer.unacked)));
                consumer.changed.notify_one();
            }
            self.remove_consumers(|consumer| consumer.client == client && !consumer.open);
            for (queue, entries) in back {
                self.take_back(&queue, entries.into_values());
            }
        }
    }

    /// Closes a client for good.
    pub fn remove(&mut self, client: u64) {
        self.disconnect(client, Purpose::Publishing);
        self.disconnect(client, Purpose::Consuming);
        if let Some(state) = self.clients.get_mut(&client) {
            state.closed = true;
            state.changed.notify_waiters();
        }
        for consumer in self.consumers.values_mut().filter(|consumer| consumer.client == client) {
            consumer.changed.notify_one();
        }
        self.remove_consumers(|consumer| consumer.client == client);
    }

    fn remove_consumers(&mut self, condition: impl Fn(&ConsumerState) -> bool) {
        for (id, consumer) in self.consumers.extract_if(.., |_, consumer| condition(consumer)) {
            remove_turn(&mut self.turns, id, &consumer);
        }
    }

    /// The number of a client's current connection.
    pub fn connection(&self, client: u64, purpose: Purpose) -> Option<u64> {
        self.clients.get(&client)?.connections.get(&purpose).copied().flatten()
    }

    pub fn is_closed(&self, client: u64) -> bool {
        self.clients.get(&client).is_none_or(|client| client.closed)
    }

    pub fn declare(&mut self, queue: &Queue) -> Result<(), BrokerError> {
        if let Some(there) = self.queues.get(&queue.name)
            && (there.declared.kind != queue.kind || there.declared.dead_letters != queue.dead_letters)
        {
            let reason = format!(
                "queue {} exists with other settings ({:?}, {:?}); delete it, or give this fleet another prefix",
                queue.name, there.declared.kind, there.declared.dead_letters
            );
            return Err(BrokerError::Refused { reason });
        }
        self.queues
            .entry(queue.name.clone())
            .or_insert_with(|| QueueState { declared: queue.clone(), ready: VecDeque::new() });
        let address = (queue.exchange.clone(), queue.routing_key.clone());
        self.bindings.entry(address).or_default().insert(queue.name.clone());
        Ok(())
    }

    /// Puts a message into the queues that are bound to its address. Returns `false` if there is no such queue, in
    /// which case the message goes back to the publisher (P2).
    pub fn publish(&mut self, message: &Outgoing) -> bool {
        let address = (message.to.exchange.clone(), message.to.routing_key.clone());
        let names: Vec<String> = self.bindings.get(&address).into_iter().flatten().cloned().collect();
        let body = Arc::new(message.body.clone());
        for name in &names {
            if let Some(queue) = self.queues.get_mut(name) {
                let body = Arc::clone(&body);
                let headers = message.headers.clone();
                queue.ready.push_back(Entry { body, headers, since: Instant::now(), returns: 0 });
            }
            self.deliver(name);
        }
        !names.is_empty()
    }

    pub fn consume(&mut self, client: u64, queue: &str, prefetch: usize) -> u64 {
        let id = self.next_number();
        let consumer = ConsumerState {
            client,
            queue: queue.to_owned(),
            prefetch,
            served: 0,
            unacked: BTreeMap::new(),
            inbox: VecDeque::new(),
            open: true,
            changed: Arc::default(),
        };
        self.turns.entry(queue.to_owned()).or_default().insert((consumer.served, id));
        self.consumers.insert(id, consumer);
        self.deliver(queue);
        id
    }

    pub fn waiting(&mut self, queue: &str) -> u32 {
        let Some(queue) = self.queues.get_mut(queue) else { return 0 };
        queue.expire();
        u32::try_from(queue.ready.len()).unwrap_or(u32::MAX)
    }

    /// Empties all queues of one kind.
    pub fn purge(&mut self, kind: &str) {
        for (name, queue) in &mut self.queues {
            if self::kind(name) == Some(kind) {
                queue.ready.clear();
            }
        }
    }

    /// Deletes all queues of one kind. Their consumers declare them again, see [`Self::delete`].
    pub fn delete_all(&mut self, kind: &str) {
        let names: Vec<String> = self.queues.keys().filter(|name| self::kind(name) == Some(kind)).cloned().collect();
        for name in names {
            self.delete(NOBODY, &name);
        }
    }

    /// Whether a queue of this kind has a message, delivered or not, that fulfils a condition.
    pub fn has(&self, kind: &str, condition: impl Fn(&[u8]) -> bool) -> bool {
        let of_kind = |name: &str| self::kind(name) == Some(kind);
        let waiting = self.queues.iter().filter(|(name, _)| of_kind(name)).flat_map(|(_, queue)| &queue.ready);
        let delivered = self.consumers.values().filter(|consumer| of_kind(&consumer.queue));
        waiting.chain(delivered.flat_map(|consumer| consumer.unacked.values())).any(|entry| condition(&entry.body))
    }

    /// Deletes a queue. The consumers of `client` end; the others declare the queue again.
    pub fn delete(&mut self, client: u64, queue: &str) {
        let mut wanted = false;
        for (_, id) in self.turns.get(queue).into_iter().flatten() {
            let Some(consumer) = self.consumers.get_mut(id) else { continue };
            consumer.unacked.clear();
            consumer.inbox.clear();
            if consumer.client == client {
                consumer.open = false;
                consumer.changed.notify_one();
            } else {
                wanted |= consumer.open;
            }
        }
        let gone = self.queues.remove(queue);
        for bound in self.bindings.values_mut() {
            bound.remove(queue);
        }
        if wanted && let Some(gone) = gone {
            // Cannot fail: the queue existed with these settings.
            let _ = self.declare(&gone.declared);
        }
    }

    /// Removes an unacked message from its consumer. `None` if its queue was deleted.
    pub fn settle(&mut self, consumer: u64, tag: u64) -> Option<(String, Entry)> {
        let state = self.consumers.get_mut(&consumer)?;
        let entry = state.unacked.remove(&tag)?;
        Some((state.queue.clone(), entry))
    }

    /// Stops deliveries to a consumer. Those that the client has not taken go back to the queue.
    pub fn cancel(&mut self, consumer: u64) {
        let Some(state) = self.consumers.get_mut(&consumer) else { return };
        state.open = false;
        let inbox = std::mem::take(&mut state.inbox);
        let back: Vec<Entry> = inbox.iter().filter_map(|(tag, _)| state.unacked.remove(tag)).collect();
        let queue = state.queue.clone();
        self.take_back(&queue, back);
    }

    /// Removes a consumer. Its unacked messages go back to the queue.
    pub fn detach(&mut self, consumer: u64) {
        if let Some(state) = self.consumers.remove(&consumer) {
            remove_turn(&mut self.turns, consumer, &state);
            self.take_back(&state.queue, state.unacked.into_values());
        }
    }

    /// Returns messages to their queue. Dead-letters those that were returned too often.
    pub fn take_back(&mut self, name: &str, entries: impl IntoIterator<Item = Entry>) {
        let mut too_often = Vec::new();
        let mut letters = None;
        if let Some(queue) = self.queues.get_mut(name) {
            letters.clone_from(&queue.declared.dead_letters);
            let limit = match queue.declared.kind {
                QueueKind::Quorum { delivery_limit } => delivery_limit.unwrap_or(u32::MAX),
                QueueKind::Expiring { .. } => u32::MAX,
            };
            let entries: Vec<Entry> = entries.into_iter().collect();
            for mut entry in entries.into_iter().rev() {
                entry.returns += 1;
                if entry.returns > limit { too_often.push(entry) } else { queue.ready.push_front(entry) }
            }
        }
        self.deliver(name);
        if let Some(letters) = letters {
            if let Some(queue) = self.queues.get_mut(&letters) {
                queue.ready.extend(too_often);
            }
            self.deliver(&letters);
        }
    }

    /// Delivers waiting messages to the connected consumers in turn, up to their prefetch.
    pub fn deliver(&mut self, name: &str) {
        let now = Instant::now();
        while let Some(queue) = self.queues.get_mut(name) {
            queue.expire();
            if queue.ready.is_empty() {
                return;
            }
            let clients = &self.clients;
            let reached = |consumer: &ConsumerState| {
                let connection =
                    clients.get(&consumer.client).and_then(|client| client.connections.get(&Purpose::Consuming));
                connection.is_some_and(Option::is_some)
            };
            let takes = |id: &u64| self.consumers.get(id).is_some_and(|it| it.has_room() && reached(it));
            let Some(turns) = self.turns.get_mut(name) else { return };
            let Some(turn) = turns.iter().find(|(_, id)| takes(id)).copied() else { return };
            let Some(entry) = queue.ready.pop_front() else { return };
            self.last += 1; // not `next_number`, because `queue` is borrowed
            let tag = self.last;
            let delay = Duration::from_millis(self.rng.below(self.delivery_ms + 1));
            let (_, id) = turn;
            turns.remove(&turn);
            turns.insert((tag, id));
            if let Some(consumer) = self.consumers.get_mut(&id) {
                let arrives = consumer.inbox.back().map_or(now, |(_, before)| now.max(*before)) + delay;
                consumer.served = tag;
                consumer.unacked.insert(tag, entry);
                consumer.inbox.push_back((tag, arrives));
                consumer.changed.notify_one();
            }
        }
    }
}

impl QueueState {
    fn expire(&mut self) {
        if let QueueKind::Expiring { ttl } = self.declared.kind {
            while self.ready.front().is_some_and(|entry| entry.since.elapsed() >= ttl) {
                self.ready.pop_front();
            }
        }
    }
}

impl ConsumerState {
    fn has_room(&self) -> bool {
        self.open && self.unacked.len() < self.prefetch
    }
}

/// Removes a consumer from the round-robin order of its queue.
fn remove_turn(turns: &mut BTreeMap<String, BTreeSet<(u64, u64)>>, id: u64, consumer: &ConsumerState) {
    if let Some(turns) = turns.get_mut(&consumer.queue) {
        turns.remove(&(consumer.served, id));
    }
}
