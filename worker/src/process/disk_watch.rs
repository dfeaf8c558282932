//! Keeps the Engine's disk usage between the low and high watermarks (P27). The worker proposes its least recently used
//! snapshots for eviction, and the coordinator approves the ones that no run needs.

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::Engine;
use longshore_engine::layers::DiskUsage;
use longshore_protocol::SnapshotId;
use longshore_protocol::process::watch;
use tokio::time::{Instant, sleep};

use crate::metrics::{DISK_BYTES, DISK_FULL, DISK_INODES, EVICTIONS};
use crate::state::context::Context;
use crate::workspace::commit;

/// The pause after ranking snapshots by last use, as a multiple of the time that the ranking took. A ranking is
/// expensive, because it asks the Engine about every snapshot.
const RANKING_PAUSE: u32 = 20;

/// How long to wait before recording a snapshot's use on the Engine. A step is about to start from the snapshot, and
/// recording the use at once would delay that step by about 10 ms.
const TOUCH_AFTER: Duration = Duration::from_secs(1);

/// Measures the disk. If the Engine does not answer, the last result stays.
pub(super) async fn measure<E: Engine>(context: &Context<E>) {
    let Ok(usage) = context.engine.disk_usage().await else { return };
    let disk = &context.host_disk;
    let config = &context.config;
    let free_bytes = usage.map(|usage| usage.available);
    disk.free_bytes.send_replace(free_bytes);
    metrics::gauge!(DISK_BYTES, "state" => "used").set(usage.map_or(0.0, |usage| usage.used as f64));
    metrics::gauge!(DISK_BYTES, "state" => "free").set(free_bytes.unwrap_or(0) as f64);
    let DiskUsage { inodes_used, inodes_available: free_inodes, .. } = usage.unwrap_or_default();
    metrics::gauge!(DISK_INODES, "state" => "used").set(inodes_used as f64);
    metrics::gauge!(DISK_INODES, "state" => "free").set(free_inodes as f64);
    let usage = usage.filter(|_| config.watches_disk);
    let mark = if *disk.pressure.borrow() { config.disk_low.min(config.disk_high) } else { config.disk_high };
    set(&disk.pressure, usage.is_some_and(|usage| usage.reaches(mark)));
    let full = usage.is_some_and(DiskUsage::is_nearly_full);
    if set(&disk.full, full) {
        metrics::gauge!(DISK_FULL).set(f64::from(u8::from(full)));
        if full {
            tracing::warn!(
                free_bytes,
                free_inodes,
                "the Engine's disk is nearly full; no jobs are claimed until it has room"
            );
        } else {
            tracing::info!(free_bytes, free_inodes, "the Engine's disk has room again");
        }
    }
}

/// Sets a flag, and returns whether its value has changed.
fn set(flag: &watch::Sender<bool>, value: bool) -> bool {
    flag.send_if_modified(|flag| std::mem::replace(flag, value) != value)
}

/// Ranks snapshots by last use, records their uses and evicts them, until the worker has stopped. `allowed` holds the
/// snapshots from the coordinator's latest `evict` message.
pub(super) async fn run<E: Engine>(context: Arc<Context<E>>, allowed: watch::Receiver<Vec<SnapshotId>>) {
    if context.host_disk.free_bytes.borrow().is_none() {
        let dir = &context.engine_info.data_root;
        tracing::info!(dir, "cannot see the Engine's disk, so no snapshot is evicted when it fills");
    }
    let all = async { tokio::join!(rank(&context), touch(&context), evict(&context, allowed)) };
    context.shutdown.stopped.run_until_cancelled(Box::pin(all)).await;
}

async fn rank<E: Engine>(context: &Context<E>) {
    let mut pressure = context.host_disk.pressure.subscribe();
    while pressure.wait_for(|pressure| *pressure).await.is_ok() {
        let began = Instant::now();
        let mut pause = context.config.heartbeat;
        match context.engine.describe_snapshots().await {
            Ok(snapshots) => {
                context.host_disk.rank(snapshots);
                pause = pause.max(began.elapsed() * RANKING_PAUSE);
            }
            Err(error) => tracing::debug!(%error, "cannot find out when snapshots were used"),
        }
        sleep(pause).await;
        if !*pressure.borrow() {
            // Clear the ranking, which would be stale by the time that it is needed again.
            context.host_disk.rank(Vec::new());
        }
    }
}

async fn touch<E: Engine>(context: &Context<E>) {
    loop {
        let used = context.host_disk.untouched().await;
        context.shutdown.stopping.run_until_cancelled(sleep(TOUCH_AFTER)).await;
        // The snapshots of rows are gone by now, and looking for each would take two calls to the Engine.
        for snapshot in used.into_iter().filter(|snapshot| context.host_disk.has_used(snapshot)) {
            if let Err(error) = context.engine.touch_snapshot(&snapshot).await {
                tracing::debug!(%snapshot, %error, "cannot record the use of a snapshot");
            }
        }
    }
}

async fn evict<E: Engine>(context: &Context<E>, mut allowed: watch::Receiver<Vec<SnapshotId>>) {
    let disk = &context.host_disk;
    while allowed.changed().await.is_ok() {
        let snapshots = allowed.borrow_and_update().clone();
        measure(context).await;
        for id in snapshots {
            // Skip the snapshot unless it is still one of this worker's eviction candidates, which are never in use.
            // Also skip it if the coordinator's latest `evict` message no longer allows it.
            if !disk.evictable().contains(&id) || !allowed.borrow().contains(&id) {
                continue;
            }
            commit::remove_snapshot(context, &id).await;
            disk.unrank(&id);
            if !context.snapshots.has(&id) {
                tracing::info!(snapshot = %id, "evicted");
                metrics::counter!(EVICTIONS).increment(1);
            }
            measure(context).await;
        }
    }
}
