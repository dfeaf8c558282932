//! Starts containers in advance for recently used templates, so that new sandboxes start quickly. Such a container is
//! called a spare. If no client takes a spare, its supervisor eventually stops it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use longshore_protocol::RunId;
use longshore_protocol::process::spawn;
use longshore_service::caller::Caller;
use longshore_supervisor::calls::UNCLAIMED_MS;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Sandboxes;
use crate::launch::Launch;

/// How long a template counts as in use after a request. This is also the maximum age of a container that was started
/// in advance (a spare).
const FRESH: Duration = Duration::from_millis(UNCLAIMED_MS / 4 * 3);

/// The maximum number of templates for which containers are started in advance, across all tenants. The least recently
/// used template is evicted.
const TEMPLATES_MAX: usize = 32;

/// The scheduling priority of containers that are started in advance. It is lower than the priority of any sandbox that
/// a client is waiting for.
const PRIORITY: i32 = -1;

#[derive(Default)]
pub(crate) struct Spares(Mutex<Vec<Stock>>);

struct Stock {
    launch: Launch,
    used_at: Instant,
    /// Whether the template was requested at least twice.
    is_in_use: bool,
    /// The submission time and run id of each spare (pre-started) container, oldest first. Some of the containers may
    /// not be running yet.
    runs: VecDeque<(Instant, RunId)>,
    /// The number of spare (pre-started) containers whose runs are still being submitted.
    coming: usize,
}

impl Spares {
    /// Records that a template was requested, and takes the run of its oldest pre-started container. Also returns the
    /// runs of pre-started containers that the caller should cancel.
    fn take(&self, launch: &Launch) -> (Option<RunId>, Vec<RunId>) {
        let mut all = self.0.lock();
        let now = Instant::now();
        let mut unused: Vec<_> = all.extract_if(.., |stock| stock.used_at + FRESH <= now).collect();
        let known = all.iter().position(|stock| stock.launch == *launch).map(|at| all.remove(at));
        let new = || Stock { launch: launch.clone(), used_at: now, is_in_use: false, runs: VecDeque::new(), coming: 0 };
        let mut stock = known.map_or_else(new, |known| Stock { used_at: now, is_in_use: true, ..known });
        let (fresh, stale) = stock.runs.drain(..).partition(|(since, _)| *since + FRESH > now);
        stock.runs = fresh;
        let taken = stock.runs.pop_front();
        all.insert(0, stock);
        let kept = all.len().min(TEMPLATES_MAX);
        unused.extend(all.drain(kept..));
        let unwanted = unused.into_iter().flat_map(|stock| stock.runs).chain(stale);
        (taken.map(|(_, run)| run), unwanted.map(|(_, run)| run).collect())
    }

    pub(crate) fn count(&self) -> usize {
        self.0.lock().iter().flat_map(|stock| &stock.runs).filter(|(since, _)| since.elapsed() < FRESH).count()
    }

    /// Forgets all pre-started containers when this node stops being the leader.
    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }

    /// Forgets the pre-started containers whose settings match `is_meant`, and returns their runs.
    fn remove(&self, is_meant: impl Fn(&Launch) -> bool) -> Vec<RunId> {
        let mut all = self.0.lock();
        all.iter_mut()
            .filter(|stock| is_meant(&stock.launch))
            .flat_map(|stock| stock.runs.drain(..))
            .map(|(_, run)| run)
            .collect()
    }

    fn of<T>(&self, launch: &Launch, change: impl FnOnce(&mut Stock) -> T) -> Option<T> {
        self.0.lock().iter_mut().find(|stock| stock.launch == *launch).map(change)
    }
}

impl Sandboxes {
    pub(crate) fn take_spare(self: &Arc<Self>, launch: &Launch) -> Option<RunId> {
        let (taken, unwanted) = self.spares.take(launch);
        self.cancel_in_background(unwanted);
        taken
    }

    /// Cancels runs without waiting. If a cancel fails, this node is no longer the leader, and the next leader cancels
    /// the run.
    pub(crate) fn cancel_in_background(self: &Arc<Self>, runs: Vec<RunId>) {
        for run in runs {
            let sandboxes = Arc::clone(self);
            spawn(async move { sandboxes.cancel_or_log(run).await });
        }
    }

    /// Refills a template's stock of pre-started containers in the background. A tenant with a limit on runs or steps
    /// gets no such containers, because they would count against that limit.
    pub(crate) fn restock(self: &Arc<Self>, launch: &Launch) {
        let Some(term) = self.table.term() else { return };
        let limits = self.service.limits.of(&launch.tenant);
        let wanted = if limits.runs.is_some() || limits.steps.is_some() { 0 } else { self.config.spares as usize };
        let lacking = self.spares.of(launch, |stock| {
            let lacking = if stock.is_in_use { wanted.saturating_sub(stock.runs.len() + stock.coming) } else { 0 };
            stock.coming += lacking;
            lacking
        });
        for _ in 0..lacking.unwrap_or(0) {
            let sandboxes = Arc::clone(self);
            let launch = launch.clone();
            term.spawn(async move {
                let since = Instant::now();
                let run = sandboxes.submit_launch(&Caller::acting_for(&launch.tenant), &launch, PRIORITY).await;
                sandboxes.spares.of(&launch, |stock| {
                    stock.coming = stock.coming.saturating_sub(1);
                    stock.runs.extend(run.map(|run| (since, run)));
                });
            });
        }
    }

    /// Frees memory by cancelling the pre-started containers whose settings match `is_meant`. Returns whether there
    /// were any.
    pub(crate) async fn drop_spares(&self, is_meant: impl Fn(&Launch) -> bool) -> bool {
        // A failed cancellation is only logged, because an unused pre-started container eventually exits by itself.
        !join_all(self.spares.remove(is_meant).into_iter().map(|run| self.cancel_or_log(run))).await.is_empty()
    }
}

#[cfg(test)]
mod tests;
