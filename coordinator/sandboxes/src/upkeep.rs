//! The leader's background work for sandboxes. Supervisors enforce the timeouts, so none of this work is urgent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use longshore_documents::sandboxes::{Ending, Phase, Record, SandboxRecords, SandboxState, read_pages, stored};
use longshore_driver::clock_jumps::ClockReading;
use longshore_driver::leadership::{Term, while_leading};
use longshore_driver::request::Request;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::{Collection as _, DocumentChanges};
use tokio::time::sleep;

use crate::lifecycle::{self, Due, Event};
use crate::operations::live;
use crate::run_watch::RunWatch;
use crate::unwanted::{Unwanted, UnwantedSnapshots, wanted};
use crate::{Sandbox, SandboxError, Sandboxes};

const TICK: Duration = Duration::from_millis(500);

/// The slower maintenance tasks run once in this many ticks. They handle snapshots that are due for deletion,
/// and finished template builds.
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
        let mut clock = ClockReading::now();
        for tick in (0..TICKS_PER_SWEEP).cycle() {
            if clock.jump_ms().is_some() {
                clock = ClockReading::now();
                self.table.clock_jumps.send_replace(());
            }
            self.report_counts();
            if tick == 0
                && let Err(error) = self.sweep().await
            {
                tracing::warn!(%error, "periodic maintenance of templates and snapshots failed");
            }
            sleep(TICK).await;
        }
    }

    /// Loads the sandbox records, and cancels the sandbox runs that have no record. The previous leader left those runs
    /// behind: it was creating or ending those sandboxes, or started them in advance before 0.5.0.
    async fn take_over(self: &Arc<Self>, term: &Term) -> Result<(), SandboxError> {
        let mut records = stored(&*self.service.store).await?;
        let half_started = records.extract_if(.., |record| record.is_starting);
        let deletions: DocumentChanges = half_started.flat_map(|record| SandboxRecords::delete(&record.id)).collect();
        if !deletions.is_empty() {
            self.service.save(deletions).await?;
        }
        // Subscribe before listing the open runs, so that this one query tells every sandbox whether it has ended.
        let mut watches = BTreeMap::new();
        for place in records.iter().filter_map(Record::place) {
            watches.insert(place.claim.run, self.watch_run(place.claim.run)?);
        }
        let mut unnamed = self.open_runs().await?;
        for (run, watch) in &mut watches {
            watch.was_open = unnamed.remove(run);
        }
        self.load_open_builds().await?;
        for record in &mut records {
            lifecycle::take_over(record, wall_ms());
        }
        for sandbox in self.table.load(term.clone(), records) {
            let watch = sandbox.record().place().and_then(|place| watches.remove(&place.claim.run));
            self.attend_in_background(&sandbox, watch);
        }
        for run in unnamed {
            let sandboxes = Arc::clone(self);
            term.spawn(async move { sandboxes.cancel_or_log(run).await });
        }
        Ok(())
    }

    fn report_counts(&self) {
        let census = &self.table.census;
        for (state, count) in [("running", census.running()), ("paused", census.paused())] {
            metrics::gauge!("longshore_sandboxes", "state" => state).set(count);
        }
        let spares: usize = self.read_hosts(|all| {
            all.iter().filter(|worker| worker.alive).filter_map(|worker| worker.spares).map(usize::from).sum()
        });
        metrics::gauge!("longshore_sandboxes", "state" => "spare").set(spares as f64);
    }

    /// Gives a sandbox a task of its own, so that an idle one costs nothing, and an unreachable one delays no other.
    pub(crate) fn attend_in_background(self: &Arc<Self>, sandbox: &Arc<Sandbox>, watch: Option<RunWatch>) {
        sandbox.term().spawn(Arc::clone(self).attend(Arc::clone(sandbox), watch));
    }

    /// Looks at a sandbox whenever its record, its run or the clock has changed, and at its deadlines.
    async fn attend(self: Arc<Self>, sandbox: Arc<Sandbox>, mut watch: Option<RunWatch>) {
        let mut clock_jumps = self.table.clock_jumps.subscribe();
        loop {
            let changed = sandbox.changed();
            let record = sandbox.record();
            if record.is_forgotten(wall_ms()) {
                return self.table.forget(&record.id);
            }
            let _counted = self.table.census.count(&sandbox, self.reserved_bytes(&record.container));
            sleep(TICK).await;
            let Ok(turn) = sandbox.turn.try_lock() else { continue };
            let caught_up = Box::pin(self.catch_up(&sandbox, &mut watch)).await;
            drop(turn);
            if let Err(error) = caught_up {
                tracing::debug!(sandbox = record.id, %error, "periodic maintenance of a sandbox failed");
                sleep(TICK * TICKS_PER_SWEEP).await;
                continue;
            }
            tokio::select! {
                biased;
                () = changed => {}
                Some(()) = OptionFuture::from(watch.as_mut().map(RunWatch::changed)) => {}
                _ = clock_jumps.changed() => {}
                () = sleep(Duration::from_millis(lifecycle::next_deadline(&record).saturating_sub(wall_ms()))) => {}
            }
        }
    }

    /// Brings a sandbox's record up to date if its run has ended or the clock has jumped. Otherwise handles any
    /// deadline that has passed (see [`lifecycle::due`]).
    async fn catch_up(&self, sandbox: &Sandbox, watch: &mut Option<RunWatch>) -> Result<(), SandboxError> {
        let record = sandbox.record();
        let now = wall_ms();
        let run = record.place().map(|place| place.claim.run);
        if watch.as_ref().map(|watch| watch.run) != run {
            *watch = run.map(|run| self.watch_run(run)).transpose()?;
        }
        if let Some(watch) = watch
            && let Some(ending) = self.watched_ending(watch).await?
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

    /// Deletes unwanted snapshots. A snapshot stays on the list while a sandbox is waiting to start from it, while its
    /// Docker Engine has no live worker, and until a new leader knows where its copies are.
    async fn remove_snapshots(&self) -> Result<(), SandboxError> {
        let id = |it: &Unwanted| UnwantedSnapshots::id(&it.snapshot);
        let mut due = read_pages::<UnwantedSnapshots>(&*self.service.store, "", id).await?;
        due.retain(|it| wall_ms() >= it.from_ms);
        let engines: BTreeSet<_> =
            self.read_hosts(|all| all.iter().filter(|it| it.alive).map(|it| it.engine.clone()).collect());
        due.retain(|it| engines.contains(&it.engine));
        if due.is_empty() {
            return Ok(());
        }
        let names = due.iter().map(|it| it.snapshot.clone()).collect();
        let Some(listed) = self.service.command(|reply| Request::SnapshotsNamed { names, reply }).await? else {
            return Ok(());
        };
        let needed: BTreeSet<_> = listed.into_iter().filter(|view| view.needed).map(|view| view.snapshot).collect();
        due.retain(|it| !needed.contains(&it.snapshot));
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
        for state in ["running", "paused", "spare"] {
            metrics::gauge!("longshore_sandboxes", "state" => state).set(0.0);
        }
    }
}
