//! Sends events (P9). A single task numbers them, publishes them in order, and resends them until they are confirmed.
//! Anything that must survive a crash is on disk before it comes here.

use std::sync::Arc;

use longshore_engine::Engine;
use longshore_protocol::broker::Outgoing;
use longshore_protocol::event::{Event, EventMessage};
use longshore_protocol::{Shard, wire};

use crate::state::context::Context;
use crate::state::reporter::{Content, EventQueue, Queued};

/// The maximum number of events in a batch. Batches grow with the broker's latency, and this limit keeps a batch of
/// large `records` events below a few MiB.
const BATCH_MAX: usize = 32;

/// Sends events until the worker is shutting down and the queue is empty.
pub(crate) async fn run<E: Engine>(context: Arc<Context<E>>, mut queue: EventQueue) {
    let mut batch = Vec::with_capacity(BATCH_MAX);
    while next_batch(&context, &mut queue, &mut batch).await {
        let mut messages = Vec::new();
        for Queued { content, .. } in &batch {
            // P9: several events can be combined into one broker message, and stay in order within it.
            queue.number(content, |number| message(&context, number, content)).join(&mut messages);
        }
        if !context.publish_until_confirmed(messages, "events").await {
            return;
        }
        for Queued { confirmed, .. } in batch.drain(..) {
            // Ignore a send error, because most callers do not wait for the confirmation.
            let _ = confirmed.send(());
        }
    }
}

/// Waits for events. `false` when there will be no more.
async fn next_batch<E: Engine>(context: &Context<E>, queue: &mut EventQueue, batch: &mut Vec<Queued>) -> bool {
    loop {
        tokio::select! {
            biased;
            count = queue.events.recv_many(batch, BATCH_MAX) => {
                if count == 0 {
                    return false;
                }
                break;
            }
            () = context.shutdown.flushing.cancelled(), if !queue.events.is_closed() => queue.events.close(),
        }
    }
    if batch.iter().all(can_linger) {
        linger(context, queue, batch).await;
    }
    true
}

fn can_linger(queued: &Queued) -> bool {
    !queued.linger.is_zero()
}

/// Holds the batch back briefly, in case an urgent event arrives that can share its message.
async fn linger<E: Engine>(context: &Context<E>, queue: &mut EventQueue, batch: &mut Vec<Queued>) {
    let least = batch.iter().map(|queued| queued.linger).min().unwrap_or_default();
    let mut waited = std::pin::pin!(tokio::time::sleep(least));
    while batch.len() < BATCH_MAX && batch.iter().all(can_linger) {
        let space = BATCH_MAX - batch.len();
        tokio::select! {
            biased;
            count = queue.events.recv_many(batch, space) => if count == 0 { return },
            () = context.shutdown.flushing.cancelled() => return,
            () = &mut waited => return,
        }
    }
}

fn message<E: Engine>(context: &Context<E>, number: u64, content: &Content) -> Outgoing {
    let event = match content {
        Content::Event(event) => (**event).clone(),
        Content::Records => Event::Records { records: context.attempts.records() },
    };
    let shard = shard_of(&event);
    let message = EventMessage { worker: context.id.clone(), incarnation: context.incarnation, number, event };
    Outgoing::new(context.topology.events(shard).address(), wire::encode(&message))
}

/// The shard that an event is sent to. Events about the whole worker go to shard 0, which is the only shard. With more
/// shards, each would need its own event numbers.
fn shard_of(event: &Event) -> Shard {
    const { assert!(Shard::COUNT == 1) };
    match event {
        Event::Accepted(claim) => claim.shard(),
        Event::Started(started) => started.claim.shard(),
        Event::Finished(finished) => finished.claim.shard(),
        Event::Hello(_)
        | Event::Records { .. }
        | Event::Transfer(_)
        | Event::Resolved { .. }
        | Event::Scanned { .. }
        | Event::DatasetChanged { .. } => Shard(0),
    }
}
