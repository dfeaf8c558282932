//! The cleanup of this machine's runs, by the same rules as on a fleet (P27).

use std::collections::BTreeSet;
use std::time::Duration;

use longshore_core::view::{RunSummary, SnapshotView};
use longshore_driver::retention::{
    Inventory, KeptRun, OwnRuns, References, Retention, add_blobs, add_recent_blobs, garbage_of,
};
use longshore_engine::HostCache;
use longshore_engine::prelude::*;
use longshore_protocol::RunId;
use longshore_protocol::process::wall_ms;
use longshore_storage::blobs::Blobs;
use longshore_storage::history::{Owner, UpWriter};
use longshore_storage::logs::chunks::ChunkFiles;
use longshore_wire::retention::Garbage;
use longshore_wire::retention::ListedSnapshot;

use super::engine::{engine_failure, find_engine, with_store};
use super::host_caches::Unused;
use crate::cli::KeepArgs;
use crate::failure::Failure;
use crate::state_dir::Collected;
use crate::state_dir::{StateDir, UpLock, unusable};

/// By default, runs are kept for a month, so that they outlast a holiday.
const KEEP_MS: u64 = 30 * 24 * 60 * 60 * 1000;
/// The default size limit for stored runs. It is enough for a hundred versions of a large source tree, or ten versions
/// of a large cached build.
const KEEP_BYTES: u64 = 10 << 30;
/// The minimum interval between automatic cleanups. Each cleanup reads the database of every run, which takes about a
/// millisecond per database.
const INTERVAL_MS: u64 = 60 * 60 * 1000;

/// One pass of deleting expired local runs and their data. It never deletes data that a remaining run on this machine
/// needs.
pub(crate) struct Cleanup<'a> {
    pub(crate) state: &'a StateDir,
    pub(crate) keep: KeepArgs,
    pub(crate) docker: Option<&'a str>,
    pub(crate) scope: Scope<'a>,
}

/// Selects the runs that a cleanup may delete. `longshore run` and `longshore up` can have different retention limits,
/// so each one's automatic cleanup deletes only its own runs.
#[derive(Clone, Copy)]
pub(crate) enum Scope<'a> {
    /// The runs of `longshore run`, except the one that has just ended.
    OfRun { spared: RunId },
    /// The runs of the `longshore up` in this process.
    OfUp(&'a OwnRuns),
    /// All runs that no process is running.
    All,
}

pub(super) fn limits(keep: KeepArgs) -> Retention {
    Retention {
        keep_ms: keep.keep.or(Some(KEEP_MS)),
        keep_bytes: keep.keep_bytes.or(Some(KEEP_BYTES)),
        count_snapshots: true,
        ..Retention::default()
    }
}

impl Cleanup<'_> {
    /// Cleans up, unless that was done within the last hour.
    pub(crate) async fn collect_if_due(&self) {
        let interval = Duration::from_millis(self.keep.keep.unwrap_or(KEEP_MS).min(INTERVAL_MS));
        if self.state.is_cleanup_due(interval)
            && let Err(error) = self.collect(&mut Inventory::default(), false).await
        {
            tracing::warn!(error = error.into_text_and_hint().0, "cannot clean up the state directory");
        }
    }

    /// Deletes expired runs and their data now. With `dry_run`, only reports what would be deleted. Connects to the
    /// Docker Engine only if something must be removed from it.
    pub(crate) async fn collect(&self, inventory: &mut Inventory, dry_run: bool) -> Result<Collected, Failure> {
        let history = self.state.history();
        let retention = limits(self.keep);
        let now = wall_ms();
        let blobs = Blobs::without_uploads(&history.blobs());
        let before = retention.uploaded_before(now);
        inventory.begin().await.map_err(|error| self.failed(&error))?;
        inventory.references.list(&blobs).await.map_err(|error| self.failed(&error))?;
        let (mut runs, mut all_read) = inventory.of_history(history).await.map_err(|error| self.failed(&error))?;
        let pins = history.pins().await.map_err(|error| self.failed(&error))?;
        let is_protected = |run: &RunSummary| pins.contains(&run.run) || !self.applies_to(run);
        let expired = retention.expired(&runs, is_protected, &mut inventory.references, now).await;
        let mut expired = BTreeSet::from_iter(expired.map_err(|error| self.failed(&error))?);
        let (up, held_by_up) = self.lock_up(&mut expired, dry_run).await?;
        let caches = if dry_run {
            Unused::among(&runs, self.state.user(), all_read, &mut expired).caches
        } else if matches!(self.scope, Scope::OfUp(_)) && !expired.is_empty() {
            // `longshore up` is running, so delete the runs before their snapshots and caches. As long as a run exists,
            // a user could pin or retry it, or a new run could reuse its cached results.
            self.delete(&runs, &mut expired, None).await?;
            let (staying, is_complete) = inventory.of_history(history).await.map_err(|error| self.failed(&error))?;
            runs.retain(|run| expired.contains(&run.summary.run));
            runs.extend(staying);
            all_read &= is_complete;
            self.remove_from_engine(&runs, &mut inventory.references, all_read, &mut expired.clone()).await?
        } else {
            // Delete the runs only after their snapshots and caches. The runs are the only record of what we own on the
            // Docker Engine, so they must be kept if the Engine is unreachable.
            let caches = self.remove_from_engine(&runs, &mut inventory.references, all_read, &mut expired).await?;
            self.delete(&runs, &mut expired, up.as_ref().map(|(_, writer)| writer)).await?;
            caches
        };
        if let Some((_lock, writer)) = up {
            writer.close().await;
        }
        let references = &mut inventory.references;
        let mut garbage = garbage_of(&runs, &expired, references).await.map_err(|error| self.failed(&error))?;
        if all_read {
            let in_use = Inventory::cached_by_jobs(history, now).await.map_err(|error| self.failed(&error))?;
            let added = add_blobs(&mut garbage, references, before, &in_use, (!dry_run).then_some(&blobs)).await;
            added.map_err(|error| self.failed(&error))?;
            if blobs.is_disk_low().await {
                let from = (!dry_run).then_some(&blobs);
                let added = add_recent_blobs(&mut garbage, references, before, &runs, &in_use, from).await;
                added.map_err(|error| self.failed(&error))?;
            }
        }
        let pinned = runs.into_iter().map(|run| run.summary).filter(|run| pins.contains(&run.run)).collect();
        let mut collected = Collected { garbage: Garbage { pinned, ..garbage }, held_by_up, ..Collected::default() };
        for cache in caches {
            match cache {
                HostCache::Volume(name) => collected.caches.push(name),
                HostCache::Image(name) => collected.built_images.push(name),
                HostCache::Pulled(_) => {} // no Engine lists them
            }
        }
        Ok(collected)
    }

    fn applies_to(&self, run: &RunSummary) -> bool {
        match (self.state.history().owner(run.run), self.scope) {
            (Owner::Run, Scope::OfRun { spared }) => run.run != spared && !self.state.is_locked(run.run),
            (Owner::Run, Scope::All) => !self.state.is_locked(run.run),
            // Never delete an unfinished run of `longshore up`, because its next start will resume the run.
            (Owner::Up, Scope::OfUp(_) | Scope::All) => run.outcome.is_some() && !run.detached,
            (Owner::Run, Scope::OfUp(_)) | (Owner::Up, Scope::OfRun { .. }) => false,
        }
    }

    /// Locks the database of `longshore up` if it contains expired runs. If another process holds the lock, those runs
    /// are removed from `expired`, and their number is returned.
    async fn lock_up(
        &self,
        expired: &mut BTreeSet<RunId>,
        dry_run: bool,
    ) -> Result<(Option<(UpLock, UpWriter)>, usize), Failure> {
        let history = self.state.history();
        let of_up: BTreeSet<RunId> = expired.iter().copied().filter(|run| history.owner(*run) == Owner::Up).collect();
        if of_up.is_empty() || matches!(self.scope, Scope::OfUp(_)) || (dry_run && history.up_address().is_none()) {
            return Ok((None, 0));
        }
        if !dry_run
            && let Some(lock) = self.state.up().try_lock().await?
            && let Some(writer) = lock.store.writer().await.map_err(|error| self.failed(&error))?
        {
            expired.retain(|run| !history.is_pinned(*run));
            return Ok((Some((lock, writer)), 0));
        }
        expired.retain(|run| !of_up.contains(run));
        Ok((None, of_up.len()))
    }

    /// Removes the expired runs' snapshots, caches and built images from the Docker Engine. Returns the caches and
    /// built images that were removed. A run that still has something on the Docker Engine is taken out of `expired`.
    async fn remove_from_engine(
        &self,
        runs: &[KeptRun],
        references: &mut References,
        all_read: bool,
        expired: &mut BTreeSet<RunId>,
    ) -> Result<BTreeSet<HostCache>, Failure> {
        references.choose(runs.iter(), expired).await.map_err(|error| self.failed(&error))?;
        self.remove_snapshots(references, expired).await?;
        Ok(Unused::among(runs, self.state.user(), all_read, expired).remove(expired, self.docker).await)
    }

    async fn remove_snapshots(
        &self,
        references: &mut References,
        expired: &mut BTreeSet<RunId>,
    ) -> Result<(), Failure> {
        let mut page = references.unused_snapshots(None).await.map_err(|error| self.failed(&error))?;
        if page.is_empty() {
            return Ok(());
        }
        let found = find_engine(self.docker).await?;
        let remove = async {
            while !page.is_empty() {
                for (snapshot, kept) in &page {
                    if let Err(error) = found.engine.remove_snapshot(snapshot).await {
                        tracing::warn!(%snapshot, %error, "cannot remove a snapshot, so its run stays");
                        expired.remove(&kept.run);
                    } else if kept.engine != found.info.id {
                        tracing::warn!(%snapshot, engine = %kept.engine, "a snapshot may be left on another Engine");
                    }
                }
                page = references.unused_snapshots(page.last()).await.map_err(|error| self.failed(&error))?;
            }
            Ok(())
        };
        with_store(&found.engine, self.state, remove).await
    }

    /// Deletes the expired runs. Afterwards, `expired` holds only the runs that were really deleted.
    async fn delete(
        &self,
        runs: &[KeptRun],
        expired: &mut BTreeSet<RunId>,
        up: Option<&UpWriter>,
    ) -> Result<(), Failure> {
        let history = self.state.history();
        let planned = std::mem::take(expired);
        for summary @ RunSummary { run, .. } in
            runs.iter().map(|run| &run.summary).filter(|run| planned.contains(&run.run))
        {
            let is_gone = match (history.owner(*run), self.scope, up) {
                (Owner::Run, ..) => self.state.delete(*run).map_err(|error| self.failed(&error))?,
                (Owner::Up, Scope::OfUp(own), _) => own.delete(summary).await.map_err(|error| self.failed(&error))?,
                (Owner::Up, _, Some(up)) => up.delete(*run).await.map_err(|error| self.failed(&error))?,
                (Owner::Up, _, None) => false,
            };
            if is_gone {
                ChunkFiles::in_blobs(&history.blobs()).remove(*run).await.map_err(|error| self.failed(&error))?;
                expired.insert(*run);
            }
        }
        history.remove_unusable_records().await.map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &impl std::fmt::Display) -> Failure {
        unusable(self.state.root(), error)
    }
}

/// Lists all snapshots on the Docker Engine, including snapshots that belong to fleets or to other state directories.
pub(crate) async fn snapshots(state: &StateDir, docker: Option<&str>) -> Result<Vec<ListedSnapshot>, Failure> {
    let engine = find_engine(docker).await?.engine;
    let here = with_store(&engine, state, engine.snapshots()).await.map_err(|error| engine_failure(&error))?;
    let mut inventory = Inventory::default();
    let failed = |error| unusable(state.root(), &error);
    let (runs, _) = inventory.of_history(state.history()).await.map_err(failed)?;
    let is_at_work = |run: &&KeptRun| run.summary.outcome.is_none() && !run.summary.interrupted;
    let at_work: BTreeSet<RunId> = runs.iter().filter(is_at_work).map(|run| run.summary.run).collect();
    inventory.references.choose(runs.iter(), &BTreeSet::new()).await.map_err(failed)?;
    let mut kept = inventory.references.keepers(&here).await.map_err(failed)?;
    let listed = here.into_iter().map(|snapshot| {
        let kept_by = kept.remove(&snapshot);
        let needed = kept_by.as_ref().is_some_and(|kept| at_work.contains(&kept.run));
        ListedSnapshot { view: SnapshotView { snapshot, workers: Vec::new(), needed }, kept_by }
    });
    Ok(listed.collect())
}
