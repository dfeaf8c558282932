//! What runs on this machine keep, and its cleanup: by the same rules as on a fleet (P27), with a store for each run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use longshore_coordinator::api::types::ListedSnapshot;
use longshore_coordinator::blobs::Blobs;
use longshore_coordinator::logs::chunks::ChunkFiles;
use longshore_coordinator::retention::{Engines, Garbage, KeptRun, Retention};
use longshore_coordinator::store::sqlite::SqliteStore;
use longshore_coordinator::store::{Store, StoreError};
use longshore_core::view::{RunSummary, SnapshotView};
use longshore_engine::HostCache;
use longshore_engine::prelude::*;
use longshore_protocol::RunId;
use longshore_protocol::process::wall_ms;
use serde::Serialize;

use super::engine::{engine_failure, find_engine};
use super::host_caches;
use crate::cli::KeepArgs;
use crate::failure::Failure;
use crate::state_dir::{StateDir, unusable};

/// A month covers a holiday.
pub(super) const KEEP_MS: u64 = 30 * 24 * 60 * 60 * 1000;
/// A hundred versions of large sources, or ten of a large cached build.
pub(super) const KEEP_BYTES: u64 = 10 << 30;
/// A cleanup opens every store, about a millisecond each.
const INTERVAL_MS: u64 = 60 * 60 * 1000;

/// What a cleanup deleted, or would delete. On a fleet the lists are empty: workers remove these themselves.
#[derive(Default, Serialize)]
pub(crate) struct Collected {
    #[serde(flatten)]
    pub(crate) garbage: Garbage,
    /// By the names of their volumes.
    pub(crate) caches: Vec<String>,
    pub(crate) built_images: Vec<String>,
    /// The runs whose process was killed, and had left containers.
    pub(crate) interrupted: Vec<RunId>,
}

impl Collected {
    fn new(garbage: Garbage, caches: BTreeSet<HostCache>) -> Self {
        let mut collected = Self { garbage, ..Self::default() };
        for cache in caches {
            match cache {
                HostCache::Volume(name) => collected.caches.push(name),
                HostCache::Image(name) => collected.built_images.push(name),
            }
        }
        collected
    }
}

/// Cleans up after a run, which stays, unless that was done within the last hour.
pub(crate) async fn collect_if_due(state: &StateDir, keep: KeepArgs, docker: Option<&str>, run: RunId) {
    let interval = Duration::from_millis(keep.keep.unwrap_or(KEEP_MS).min(INTERVAL_MS));
    if state.is_cleanup_due(interval)
        && let Err(error) = collect(state, keep, docker, Some(run), false).await
    {
        tracing::warn!(error = error.into_text_and_hint().0, "cannot clean up the state directory");
    }
}

/// Cleans up now, or only says what that would delete. Needs the Engine only if something on it goes.
pub(crate) async fn collect(
    state: &StateDir,
    keep: KeepArgs,
    docker: Option<&str>,
    spared: Option<RunId>,
    dry_run: bool,
) -> Result<Collected, Failure> {
    let retention = Retention {
        keep_ms: keep.keep.or(Some(KEEP_MS)),
        keep_bytes: keep.keep_bytes.or(Some(KEEP_BYTES)),
        count_snapshots: true,
        ..Retention::default()
    };
    let (now, store) = (wall_ms(), Blobs::without_uploads(&state.blobs()));
    let before = retention.uploaded_before(now);
    let mut listed = store.list().await.map_err(|error| Failure::infra(error.to_string()))?;
    let (runs, all_read) = inventory(state).await?;
    let is_protected =
        |run: &RunSummary| state.is_pinned(run.run) || state.is_locked(run.run) || spared == Some(run.run);
    let mut expired: BTreeSet<RunId> = retention.expired(&runs, is_protected, &listed, now).into_iter().collect();
    listed.retain(|_, _| all_read);
    let pinned = runs.iter().map(|run| run.summary.clone()).filter(|run| state.is_pinned(run.run)).collect();
    if dry_run {
        let unused = host_caches::unused(state, &runs, all_read, &mut expired).await;
        let (planned, _) = Garbage::of(&runs, &expired, listed, before);
        return Ok(Collected::new(Garbage { pinned, ..planned }, unused.caches));
    }
    let (planned, _) = Garbage::of(&runs, &expired, listed.clone(), before);
    // First, because only their runs know that they are ours.
    if !planned.snapshots.is_empty() {
        let found = find_engine(docker).await?;
        for (snapshot, kept) in &planned.snapshots {
            if let Err(error) = found.engine.remove_snapshot(snapshot).await {
                tracing::warn!(%snapshot, %error, "cannot remove a snapshot, so its run stays");
                expired.remove(&kept.run);
            } else if kept.engine != found.info.id {
                tracing::warn!(%snapshot, engine = %kept.engine, "a snapshot may be left on another Engine");
            }
        }
    }
    let removed = host_caches::unused(state, &runs, all_read, &mut expired).await.remove(&mut expired, docker).await;
    let deleted = delete(state, expired).await.map_err(|error| unusable(state.root(), &error))?;
    let (garbage, blobs) = Garbage::of(&runs, &deleted, listed, before);
    for blob in blobs {
        store.remove(&blob, before).await.map_err(|error| Failure::infra(error.to_string()))?;
    }
    Ok(Collected::new(Garbage { pinned, ..garbage }, removed))
}

/// Returns the runs that are gone.
async fn delete(state: &StateDir, runs: BTreeSet<RunId>) -> std::io::Result<BTreeSet<RunId>> {
    let mut deleted = BTreeSet::new();
    for run in runs {
        if state.delete(run)? {
            ChunkFiles::in_blobs(&state.blobs()).remove(run).await?;
            deleted.insert(run);
        }
    }
    state.cache().remove_unusable()?;
    Ok(deleted)
}

/// All snapshots on the Engine, also those of fleets and of other state directories.
pub(crate) async fn snapshots(state: &StateDir, docker: Option<&str>) -> Result<Vec<ListedSnapshot>, Failure> {
    let here = find_engine(docker).await?.engine.snapshots().await.map_err(|error| engine_failure(&error))?;
    let mut kept: BTreeMap<_, _> = inventory(state).await?.0.into_iter().rev().flat_map(|run| run.snapshots).collect();
    let listed = here.into_iter().map(|snapshot| {
        let kept_by = kept.remove(&snapshot);
        let needed = kept_by.as_ref().is_some_and(|kept| state.is_running(kept.run));
        ListedSnapshot { view: SnapshotView { snapshot, workers: Vec::new(), needed }, kept_by }
    });
    Ok(listed.collect())
}

/// The runs that can be read, newest first, and whether those are all. Any blob may belong to another one.
async fn inventory(state: &StateDir) -> Result<(Vec<KeptRun>, bool), Failure> {
    let (mut runs, mut all_read) = (Vec::new(), true);
    for run in state.runs().map_err(|error| unusable(state.root(), &error))? {
        match read(state, run).await {
            Ok(kept) => runs.extend(kept),
            Err(error) => {
                tracing::warn!(store = %state.store(run).display(), %error, "no blob is deleted while this cannot be read");
                all_read = false;
            }
        }
    }
    Ok((runs, all_read))
}

async fn read(state: &StateDir, run: RunId) -> Result<Option<KeptRun>, StoreError> {
    let store = SqliteStore::open_to_read(&state.store(run))?;
    let Some((summary, _)) = store.summary(run).await? else { return Ok(None) };
    let kept = KeptRun::read(&store, summary, &Engines::read(&store).await?).await?;
    store.close().await;
    // Even a store with few rows has a page for each table and index.
    let file_bytes = std::fs::metadata(state.store(run)).map_or(0, |file| file.len());
    Ok(Some(KeptRun { bytes: kept.bytes.max(file_bytes), ..kept }))
}
