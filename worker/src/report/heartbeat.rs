//! Sends the worker's current state every few seconds, whatever else happens (P7).

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::BootTime;
use longshore_engine::Engine;
use longshore_protocol::broker::Outgoing;
use longshore_protocol::heartbeat::{Heartbeat, HeartbeatMessage};
use longshore_protocol::{Shard, wire};
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::metrics::{BROKER_CONNECTED, HEARTBEATS_DROPPED, SLOTS_FREE};
use crate::policy::Kind;
use crate::state::context::Context;

/// How long a stopped worker waits for the broker to take its last heartbeat.
const LAST_MAX: Duration = Duration::from_secs(1);

/// Sends heartbeats until the worker has stopped, and then one that says so.
pub(crate) async fn run<E: Engine>(context: Arc<Context<E>>) {
    let every = context.config.heartbeat;
    let mut ticks = interval(every);
    // Do not catch up on missed ticks, because each heartbeat replaces the previous one.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut stopping = false;
    let mut draining = context.draining.subscribe();
    let mut refused = context.blobs.store.refused.subscribe();
    let mut lists_wanted = context.inventory.subscribe();
    loop {
        tokio::select! {
            biased;
            () = context.shutdown.stopped.cancelled() => break,
            // Send a heartbeat immediately, so that the coordinator sends no more jobs.
            () = context.shutdown.stopping.cancelled(), if !stopping => stopping = true,
            _ = draining.changed() => {}
            _ = refused.changed() => {}
            _ = lists_wanted.changed() => {}
            _ = ticks.tick() => {}
        }
        let connected = context.broker.connected();
        metrics::gauge!(BROKER_CONNECTED).set(f64::from(u8::from(connected)));
        metrics::gauge!(SLOTS_FREE).set(f64::from(context.slots_free()));
        // At most one heartbeat is in flight. None is queued while the broker is unreachable, because it would be
        // outdated on arrival.
        let sent = connected && {
            let publish = context.broker.publish(messages(&context, false));
            let published = context.shutdown.stopped.run_until_cancelled(timeout(every, publish)).await;
            matches!(published, Some(Ok(Ok(()))))
        };
        if !sent {
            metrics::counter!(HEARTBEATS_DROPPED).increment(1);
        }
    }
    // A worker that stops because of an error needs an operator, so it should count as lost.
    if !context.has_failed() && context.broker.connected() {
        let sent = timeout(LAST_MAX, context.broker.publish(messages(&context, true))).await;
        if !matches!(sent, Ok(Ok(()))) {
            tracing::info!("could not say that this worker leaves; it will be listed as lost");
        }
    }
}

fn messages<E: Engine>(context: &Context<E>, left: bool) -> Vec<Outgoing> {
    let BootTime(stamp_ms) = BootTime::now(); // P18: before the attempts are listed, and before the message is sent
    // P7: read the event number before listing the attempts. An attempt is registered before its `accepted` event gets
    // a number. So the list below includes every attempt that was accepted up to this event, except those that the
    // coordinator has told the worker to forget.
    let last_event = context.reporter.last_sent();
    let disk_free_bytes = *context.host_disk.free_bytes.borrow();
    let disk_full = *context.host_disk.full.borrow();
    let draining = *context.draining.borrow();
    let token_refused = *context.blobs.store.refused.borrow();
    let mut heartbeat = Heartbeat {
        worker: context.id.clone(),
        incarnation: context.incarnation,
        engine: context.engine_id.clone(),
        pool: context.config.pool.clone(),
        slots: context.config.slots,
        slots_free: context.slots_free(),
        attempts: context.attempts.records(),
        snapshots: Vec::new(),
        parked: context.pool.parked_claims(),
        spares: context.pool.len(Kind::Unused).try_into().ok(),
        stamp_ms,
        full: context.attempts.waiting_for_space(),
        last_event,
        disk_free_bytes,
        disk_full,
        draining,
        token_refused,
        left,
        evictable: context.host_disk.offer(),
        transfers: true,
        key: Some(context.keys.public.clone()),
        capabilities: context.capabilities(),
        capacity: context.admission.capacity,
        needs_room: context.admission.waiting(),
        pull: context.config.pull,
        datasets: context.datasets.names(),
        images: Vec::new(),
        inventory: None,
        needs_secrets: context.attempts.waiting_for_secrets(),
    };
    let snapshots = context.snapshots.all();
    let images = context.host_caches.images();
    context.inventory.send_if_modified(|inventory| {
        inventory.set(snapshots, images);
        inventory.fill(&mut heartbeat);
        false
    });
    let body = wire::encode(&HeartbeatMessage::Heartbeat(heartbeat));
    let to = |shard| context.topology.heartbeats(shard).address();
    (0..Shard::COUNT).map(|shard| Outgoing::transient(to(Shard(shard)), body.clone())).collect()
}
