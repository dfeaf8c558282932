//! Removes caches and built images that have not been used for a long time (P27). While disk usage is above the
//! watermark, it also removes the least recently used ones, as well as images that this worker has pulled. The
//! coordinator is not consulted, because no run depends on any of these.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use longshore_engine::{Engine, HostCache};
use longshore_protocol::SnapshotId;
use longshore_protocol::process::{blocking, wall_ms, watch};
use tokio::time::{sleep, timeout};

use super::disk_watch;
use crate::state::context::Context;

/// How long an unused cache or built image is kept. With two weeks, a weekly job keeps its cache even if it misses a
/// run.
const IDLE_MS_MAX: u64 = 14 * 24 * 60 * 60 * 1000;

/// The minimum idle time before a removal. A cache or built image that was used in the last ten minutes stays even
/// under disk pressure, because its step may not have its container yet.
const IDLE_MS_MIN: u64 = 10 * 60 * 1000;

/// A pulled image ages this many times as fast as a built image or a cache, because a download is all that it costs.
const PULLED_AGING: u64 = 10;

/// The interval between two checks of the Engine while there is no disk pressure.
const ROUND: Duration = Duration::from_hours(1);

/// Under disk pressure, the interval between two checks is this many heartbeats, which is one minute by default. This
/// is also how long a pulled image is protected from removal after a use. [`IDLE_MS_MIN`] would be too long, because a
/// data set with one image per row would fill the disk in that time. An image that is not used soon after its pull may
/// therefore have to be pulled again.
const ROUND_HEARTBEATS: u32 = 12;

/// The minimum interval between two writes of the last-use times.
const SAVE_PAUSE: Duration = Duration::from_mins(1);

/// Saves the last-use times and removes old caches and images, until the worker has stopped.
pub(super) async fn run<E: Engine>(context: Arc<Context<E>>) {
    if !context.config.watches_disk {
        return;
    }
    let uses = context.host_caches.times.subscribe();
    let disk = Arc::clone(&context.disk);
    let saved = blocking(move || disk.host_cache_uses()).await;
    let mut aging = saved.iter().filter(|(name, _)| HostCache::parse_pulled(name).is_none());
    let is_due = aging.any(|(_, at)| wall_ms().saturating_sub(*at) >= IDLE_MS_MAX);
    context.host_caches.times.send_if_modified(|uses| {
        let is_news = !uses.is_empty();
        for (name, at) in saved {
            uses.entry(name).or_insert(at);
        }
        is_news
    });
    let removing = context.shutdown.stopped.run_until_cancelled(Box::pin(remove_old(&context, is_due)));
    tokio::join!(save(&context, uses), removing);
}

/// Writes the last-use times to disk whenever they change. This future must not be dropped during a write, because the
/// write would keep the state directory locked after the worker has ended.
async fn save<E: Engine>(context: &Context<E>, mut uses: watch::Receiver<BTreeMap<String, u64>>) {
    loop {
        tokio::select! {
            biased;
            // Waiting cannot fail, because `context` holds the channel's sender.
            _ = uses.changed() => {}
            () = context.shutdown.stopped.cancelled() => return,
        }
        let disk = Arc::clone(&context.disk);
        let uses = uses.borrow_and_update().clone();
        if let Err(error) = blocking(move || disk.set_host_cache_uses(&uses)).await {
            tracing::warn!(%error, "cannot save when caches were used");
        }
        context.shutdown.stopping.run_until_cancelled(sleep(SAVE_PAUSE)).await;
    }
}

async fn remove_old<E: Engine>(context: &Context<E>, mut is_due: bool) {
    let mut pressure = context.host_disk.pressure.subscribe();
    loop {
        if !std::mem::take(&mut is_due) {
            let _ = timeout(ROUND, pressure.wait_for(|pressure| *pressure)).await;
        }
        remove_round(context).await;
        sleep(context.config.heartbeat * ROUND_HEARTBEATS).await;
    }
}

async fn remove_round<E: Engine>(context: &Context<E>) {
    let Ok(mut all) = context.engine.host_caches().await else { return };
    context.note_pulls();
    context.host_caches.set_present(&mut all);
    all.sort_by_cached_key(|cache| {
        let weight = if matches!(cache, HostCache::Pulled(_)) { PULLED_AGING } else { 1 };
        Reverse(context.host_caches.idle_ms(cache).saturating_mul(weight))
    });
    for cache in all {
        if !may_go(context, &cache) {
            continue;
        }
        match context.engine.remove_host_cache(&cache).await {
            Ok(true) => {
                tracing::info!(name = cache.name(), "removed an unused cache or image");
                context.host_caches.forget(&cache);
                disk_watch::measure(context).await;
            }
            // A container is using the cache or image, so mark it as recently used.
            Ok(false) => context.host_caches.note_use(&cache),
            Err(error) => tracing::warn!(name = cache.name(), %error, "cannot remove a cache or image"),
        }
    }
}

fn may_go<E: Engine>(context: &Context<E>, cache: &HostCache) -> bool {
    let idle_ms = context.host_caches.idle_ms(cache);
    let pressure = *context.host_disk.pressure.borrow();
    let Some((_, image)) = HostCache::parse_pulled(cache.name()) else {
        return idle_ms >= if pressure { IDLE_MS_MIN } else { IDLE_MS_MAX };
    };
    pressure
        && Duration::from_millis(idle_ms) >= context.config.heartbeat * ROUND_HEARTBEATS
        && !context.host_disk.is_held(&SnapshotId::of_image(image))
}
