//! The leader's background work for sandboxes. Supervisors enforce the timeouts, so none of this work is urgent.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use longshore_documents::sandboxes::{Ending, Phase, Record, SandboxRecords, SandboxState, read_pages, stored};
use longshore_driver::leadership::{Term, while_leading};
use longshore_driver::request::Request;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::{Collection as _, DocumentChanges};
use tokio::time::sleep;

use crate::lifecycle::{self, Due, Event};
use crate::operations::live;
use crate::unwanted::{Unwanted, UnwantedSnapshots, wanted};
use crate::{Sandbox, SandboxError, Sandboxes};

const TICK: Duration = Duration::from_millis(500);

/// The slower maintenance tasks run once in this many ticks. They handle sandboxes that have been paused for long,
/// snapshots that are due for deletion, and finished template builds.
const TICKS_PER_SWEEP: u32 = 10;

impl Sandboxes {
    /// Serves sandboxes whenever this coordinator leads. Returns when the coordinator is gone.
    pub async fn run(self: Arc<Self>) {
        let Some(leading) = self.service.live.as_ref().map(|live| live.leading.clone()) else { return };
        while_leading(leading, |term| Box::pin(self.lead(term))).await;
    }

    async fn lead(self: &Arc<Self>, term: Term) {
        let _leading = Leading(self);
        while let Err(error) = self.take_over(&term).await {
            tracing::warn!(%error, "cannot read the sandboxes; retrying");
            sleep(TICK).await;
        }
        for tick in (0..TICKS_PER_SWEEP).cycle() {
            self.tick(tick == 0);
            if tick == 0
                && let Err(error) = self.sweep().await
            {
                tracing::warn!(%error, "periodic maintenance of templates and snapshots failed");
            }
            sleep(TICK).await;
        }
    }

    /// Loads the sandbox records, and cancels the sandbox runs that have no record. The previous leader left those runs
    /// behind: they are containers that it started in advance, or sandboxes that it was creating or ending.
    async fn take_over(self: &Arc<Self>, term: &Term) -> Result<(), SandboxError> {
        let mut records = stored(&*self.service.store).await?;
        for half_started in records.extract_if(.., |record| record.is_starting).collect::<Vec<_>>() {
            self.service.save(SandboxRecords::delete(&half_started.id)).await?;
        }
        let mut unnamed = self.open_runs().await?;
        for place in records.iter().filter_map(Record::place) {
            unnamed.remove(&place.claim.run);
        }
        self.table.load(term.clone(), records);
        self.cancel_in_background(unnamed.into_iter().collect());
        Ok(())
    }

    fn tick(self: &Arc<Self>, sweeps: bool) {
        let all = self.table.all();
        let now = wall_ms();
        let count = |phase| all.iter().filter(|sandbox| sandbox.record().phase(now) == phase).count();
        for (state, count) in
            [("running", count(Phase::Running)), ("paused", count(Phase::Paused)), ("spare", self.spares.count())]
        {
            metrics::gauge!("longshore_sandboxes", "state" => state).set(count as f64);
        }
        for sandbox in all {
            let record = sandbox.record();
            let is_due = match record.state {
                // Check a sandbox on every tick once its timeout has passed, because its run might have ended.
                SandboxState::Running { times_out_at_ms, .. } => now >= times_out_at_ms,
                SandboxState::Stopped { .. } | SandboxState::Stored { .. } => {
                    sweeps && lifecycle::due(&record, now).is_some()
                }
                SandboxState::Ended { .. } => false,
            };
            if record.is_forgotten(now) {
                self.table.forget(&record.id);
            } else if is_due || sandbox.has_news() || sandbox.has_clock_jumped() {
                self.catch_up_in_background(sandbox);
            }
        }
    }

    /// Updates a sandbox in its own task, so that an unreachable worker does not delay other sandboxes. Does nothing if
    /// another task is changing the sandbox.
    fn catch_up_in_background(self: &Arc<Self>, sandbox: Arc<Sandbox>) {
        let sandboxes = Arc::clone(self);
        sandbox.term().spawn(async move {
            let Ok(_turn) = sandbox.turn.try_lock() else { return };
            if let Err(error) = sandboxes.catch_up(&sandbox).await {
                tracing::debug!(sandbox = sandbox.record().id, %error, "periodic maintenance of a sandbox failed");
            }
        });
    }

    /// Brings a sandbox's record up to date if its run has ended or the clock has jumped. Otherwise handles any
    /// deadline that has passed (see [`lifecycle::due`]).
    async fn catch_up(&self, sandbox: &Sandbox) -> Result<(), SandboxError> {
        let record = sandbox.record();
        let now = wall_ms();
        if let Some(place) = record.place()
            && let Some(ending) = self.ending(sandbox, place.claim.run).await?
        {
            return self.end_in_turn(sandbox, ending).await;
        }
        if sandbox.has_clock_jumped() {
            // Store the record again, so that the next leader finds the corrected time.
            self.update(sandbox, Record::clone(&sandbox.record()), DocumentChanges::new()).await?;
            // Send the timeout to the supervisor again. The clock may have jumped because the coordinator's host was
            // suspended. In that case the supervisor's timer kept running, and might have paused the sandbox.
            if let (SandboxState::Running { place, .. }, Phase::Running) = (&record.state, record.phase(now))
                && let Err(error) = self.tell_all(place, &record, &live(&sandbox.record())).await
            {
                return Err(self.explain(sandbox, error).await);
            }
            return Ok(());
        }
        match lifecycle::due(&record, now) {
            Some(due @ (Due::AutoPause | Due::AutoPauseAndStoreFiles)) => {
                let stopped = lifecycle::next(&record, Event::AutoPause, now)?;
                self.update(sandbox, stopped, DocumentChanges::new()).await?;
                if due == Due::AutoPauseAndStoreFiles { self.store(sandbox).await } else { Ok(()) }
            }
            Some(Due::StoreFiles) => self.store(sandbox).await,
            Some(Due::End) => self.end_in_turn(sandbox, Ending::TimedOut).await,
            None => Ok(()),
        }
    }

    async fn sweep(&self) -> Result<(), SandboxError> {
        self.remove_snapshots().await?;
        self.finish_builds().await
    }

    /// Deletes unwanted snapshots. A snapshot stays on the list while a sandbox is waiting to start from it, or while
    /// its Docker Engine has no live worker.
    async fn remove_snapshots(&self) -> Result<(), SandboxError> {
        let id = |it: &Unwanted| UnwantedSnapshots::id(&it.snapshot);
        let mut due = read_pages::<UnwantedSnapshots>(&*self.service.store, "", id).await?;
        let engines: BTreeSet<_> =
            self.service.workers().into_iter().filter(|it| it.alive).map(|it| it.engine).collect();
        due.retain(|it| wall_ms() >= it.from_ms && engines.contains(&it.engine));
        if due.is_empty() {
            return Ok(());
        }
        let listed = self.service.command(|reply| Request::Snapshots { reply }).await?;
        due.retain(|it| !listed.iter().any(|view| view.needed && view.snapshot == it.snapshot));
        let snapshots = due.iter().map(|it| (it.snapshot.clone(), it.engine.clone())).collect();
        self.service.command(|reply| Request::RemoveSnapshots { snapshots, reply }).await?;
        Ok(self.service.save(due.iter().flat_map(|it| wanted(&it.snapshot)).collect()).await?)
    }
}

/// A guard that clears the leader's in-memory state when this node stops being the leader.
struct Leading<'a>(&'a Sandboxes);

impl Drop for Leading<'_> {
    fn drop(&mut self) {
        self.0.table.unload();
        self.0.spares.clear();
        for state in ["running", "paused", "spare"] {
            metrics::gauge!("longshore_sandboxes", "state" => state).set(0.0);
        }
    }
}
