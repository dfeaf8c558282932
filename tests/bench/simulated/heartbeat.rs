//! What a simulated worker says about itself, in its `hello` and in its heartbeats (P7).

use std::sync::Arc;
use std::time::Duration;

use longshore_protocol::broker::{Broker as _, Outgoing};
use longshore_protocol::capabilities::{Capabilities, Capability};
use longshore_protocol::capacity::Capacity;
use longshore_protocol::event::Hello;
use longshore_protocol::heartbeat::{Heartbeat, HeartbeatMessage};
use longshore_protocol::process::wall_ms;
use longshore_protocol::pull::{ImageKey, PullPolicy};
use longshore_protocol::{EngineId, PoolName, Shard, SnapshotId, wire};
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};

use super::IMAGE;
use super::hosts::topology;
use super::worker::{Worker, image};
use crate::options::Side;
use crate::testbed::LEASE_SECS;

/// A worker sends six heartbeats per lease.
const EVERY_MS: u64 = LEASE_SECS as u64 * 1000 / 6;

/// How many images each host has besides [`IMAGE`].
const OTHER_IMAGES: usize = 20;

/// Each host has room for 128 sandboxes of the default size.
const CAPACITY: Capacity = Capacity { memory_bytes: Some(64 << 30), millicpus: Some(64_000), gpus: 0 };

pub(super) async fn send(worker: Arc<Worker>) {
    let every = Duration::from_millis(EVERY_MS);
    let mut ticks = interval_at(Instant::now() + Duration::from_millis(worker.offset_ms(EVERY_MS)), every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let to = topology().heartbeats(Shard(0)).address();
    let snapshots = (0..worker.shared.kind.snapshots).map(|number| snapshot(&worker, number)).collect();
    let others = (0..OTHER_IMAGES).map(|number| ImageKey::of(&format!("other/image:{number}")));
    worker.state.lock().inventory.set(snapshots, others.chain([ImageKey::of(IMAGE)]).collect());
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = worker.lists_wanted.notified() => {}
        }
        // A heartbeat is never queued or repeated, because the next one replaces it.
        if worker.host.broker.connected() {
            let heartbeat = heartbeat(&worker);
            let body = wire::encode(&HeartbeatMessage::Heartbeat(heartbeat));
            let message = match worker.shared.kind.side {
                Side::Ours => Outgoing::transient(to.clone(), body),
                Side::Baseline => Outgoing::new(to.clone(), body),
            };
            let _ = timeout(every, worker.host.broker.publish(vec![message])).await;
        }
    }
}

pub(super) fn hello(worker: &Worker) -> Hello {
    let version = match worker.shared.kind.side {
        Side::Ours => longshore_protocol::version::full(),
        Side::Baseline => "0.4.0".to_owned(),
    };
    Hello {
        engine: engine(worker),
        pool: PoolName::default(),
        slots: worker.shared.kind.slots,
        version,
        host: worker.host.id.to_string(),
        transfers: true,
        key: Some(worker.key.clone()),
        capabilities: capabilities(worker),
        capacity: CAPACITY,
        orphan_secs: Some(600),
        datasets: [].into(),
        pull: Some(PullPolicy::Missing),
        records: Vec::new(),
    }
}

fn heartbeat(worker: &Worker) -> Heartbeat {
    let state = worker.state.lock();
    let mut heartbeat = Heartbeat {
        worker: worker.host.id.clone(),
        incarnation: worker.incarnation,
        engine: engine(worker),
        pool: PoolName::default(),
        slots: worker.shared.kind.slots,
        slots_free: state.slots_free(worker.shared.kind.slots),
        attempts: state.records(),
        snapshots: Vec::new(),
        parked: Vec::new(),
        spares: None,
        stamp_ms: wall_ms().saturating_sub(worker.shared.began_ms),
        full: Vec::new(),
        last_event: state.last_event,
        disk_free_bytes: Some(500 << 30),
        disk_full: false,
        draining: false,
        token_refused: false,
        left: false,
        evictable: Vec::new(),
        transfers: true,
        key: Some(worker.key.clone()),
        capabilities: capabilities(worker),
        capacity: CAPACITY,
        pull: Some(PullPolicy::Missing),
        needs_room: Vec::new(),
        datasets: [].into(),
        needs_secrets: Vec::new(),
        images: Vec::new(),
        inventory: None,
    };
    // Version 0.4.0 never acknowledges the lists, so it always gets the whole of them.
    state.inventory.fill(&mut heartbeat);
    heartbeat
}

fn engine(worker: &Worker) -> EngineId {
    format!("engine-of-{}", worker.host.id).into()
}

fn capabilities(worker: &Worker) -> Capabilities {
    let newer = Capabilities::NONE.with_if(worker.shared.kind.side == Side::Baseline, Capability::Confinement);
    Capabilities::of_worker(CAPACITY).without(newer)
}

fn snapshot(worker: &Worker, number: usize) -> SnapshotId {
    SnapshotId::staged(format!("{} {number}", worker.host.id).as_bytes(), image())
}
