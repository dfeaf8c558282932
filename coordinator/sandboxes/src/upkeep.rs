//! What the leader does for sandboxes unasked. Their supervisors keep their time, so none of this is urgent.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use longshore_core::journal::Millis;
use longshore_documents::sandboxes::read_pages;
use longshore_documents::sandboxes::{Ending, OnTimeout, Phase, Record, State, stored};
use longshore_driver::request::Request;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::{DocumentChanges, Kind};
use tokio::time::sleep;

use crate::life::live;
use crate::snapshots::{Unwanted, wanted};
use crate::table::id_part;
use crate::{Sandbox, SandboxError, Sandboxes};

const TURN: Duration = Duration::from_millis(500);

/// Every so many turns it looks after what can wait: long pauses, snapshots and builds.
const TURNS_PER_LOOK: u32 = 10;

/// How late a supervisor may be with ending its sandbox.
const LATE_MS: Millis = 2000;

/// How long a paused sandbox keeps its processes if nothing needs its memory sooner.
const STOPPED_MS_MAX: Millis = 24 * 60 * 60 * 1000;

impl Sandboxes {
    /// Serves sandboxes whenever this coordinator leads. Never returns.
    pub async fn run(self: Arc<Self>) {
        let Some(mut leading) = self.service.live.as_ref().map(|live| live.leading.clone()) else { return };
        // Also when this is dropped: links end with the term.
        let _leading = Leading(&self);
        while leading.wait_for(|leading| *leading).await.is_ok() {
            tokio::select! {
                biased;
                _ = leading.changed() => {}
                () = self.lead() => {}
            }
            drop(Leading(&self));
        }
    }

    async fn lead(self: &Arc<Self>) {
        while let Err(error) = self.take_over().await {
            tracing::warn!(%error, "cannot read the sandboxes, and tries again");
            sleep(TURN).await;
        }
        for turn in (0..TURNS_PER_LOOK).cycle() {
            self.turn(turn == 0);
            if turn == 0
                && let Err(error) = self.look().await
            {
                tracing::warn!(%error, "cannot look after templates and snapshots now");
            }
            sleep(TURN).await;
        }
    }

    /// Ends the runs that no record names: the spares of the leader before, and what it was about to create or to end.
    async fn take_over(self: &Arc<Self>) -> Result<(), SandboxError> {
        let records = stored(&*self.service.store).await?;
        let mut unnamed = self.open_runs().await?;
        for place in records.iter().filter_map(Record::place) {
            unnamed.remove(&place.claim.run);
        }
        self.table.load(records);
        self.cancel_in_background(unnamed.into_iter().collect());
        Ok(())
    }

    fn turn(self: &Arc<Self>, looks: bool) {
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
                State::Running(_) => now >= record.until_ms,
                State::Stopped(_) => looks && now >= record.expires_at_ms().min(record.until_ms + STOPPED_MS_MAX),
                State::Stored(_) => looks && now >= record.expires_at_ms(),
                State::Ended(_) => false,
            };
            if record.is_forgotten(now) {
                self.table.forget(&record.id);
            } else if is_due || sandbox.has_news() || sandbox.has_clock_jumped() {
                self.in_background(sandbox);
            }
        }
    }

    /// Unless somebody else is changing it: a worker that is away holds up no other's sandboxes.
    fn in_background(self: &Arc<Self>, sandbox: Arc<Sandbox>) {
        let service = Arc::clone(self);
        sandbox.term().in_background(async move {
            let Ok(_turn) = sandbox.turn.try_lock() else { return };
            if let Err(error) = service.catch_up(&sandbox).await {
                tracing::debug!(sandbox = sandbox.record().id, %error, "cannot look after a sandbox now");
            }
        });
    }

    /// Makes a record say what has happened, and does what is due.
    async fn catch_up(&self, sandbox: &Sandbox) -> Result<(), SandboxError> {
        let record = sandbox.record();
        let now = wall_ms();
        if let Some(place) = record.place()
            && let Some(ending) = self.ending(sandbox, place.claim.run).await?
        {
            return self.end_in_turn(sandbox, ending).await;
        }
        if sandbox.has_clock_jumped() {
            // The next leader must find the corrected time.
            self.update(sandbox, Record::clone(&sandbox.record()), DocumentChanges::new()).await?;
            // If this host was suspended, the time has really passed for the supervisor, which may have paused the sandbox.
            if let (State::Running(place), Phase::Running) = (&record.state, record.phase(now))
                && let Err(error) = self.ask_at(place, &record.reach, &live(&sandbox.record())).await
            {
                return Err(self.explain(sandbox, error).await);
            }
            return Ok(());
        }
        let only_files = record.on_timeout == OnTimeout::Store;
        match (&record.state, record.phase(now)) {
            (State::Running(_), Phase::Ended) if now >= record.until_ms + LATE_MS => {
                self.end_in_turn(sandbox, Ending::TimedOut).await
            }
            (State::Running(place), Phase::Paused) => {
                let stopped = Record { state: State::Stopped(place.clone()), ..Record::clone(&record) };
                self.update(sandbox, stopped, DocumentChanges::new()).await?;
                if only_files { self.store(sandbox).await } else { Ok(()) }
            }
            (State::Stopped(_) | State::Stored(_), _) if now >= record.expires_at_ms() => {
                self.end_in_turn(sandbox, Ending::TimedOut).await
            }
            (State::Stopped(_), _) if now >= record.until_ms + STOPPED_MS_MAX => self.store(sandbox).await,
            _ => Ok(()),
        }
    }

    async fn look(&self) -> Result<(), SandboxError> {
        self.remove_snapshots().await?;
        self.finish_builds().await
    }

    /// A snapshot's document stays while a sandbox waits for it, or no worker is beside its Engine.
    async fn remove_snapshots(&self) -> Result<(), SandboxError> {
        let id = |it: &Unwanted| id_part(it.snapshot.as_str());
        let mut due = read_pages(&*self.service.store, (Kind::UnwantedSnapshot, ""), id).await?;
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

/// Forgets what was the leader's when it is dropped.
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
