//! What the leader does for sandboxes unasked. Their supervisors keep their time, so none of this is urgent.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use longshore_core::journal::Millis;
use longshore_core::view::WaitsFor;
use longshore_protocol::process::{spawn, wall_ms};
use tokio::time::sleep;

use super::record::{Ending, OnTimeout, Phase, Record, State};
use super::snapshots::{Unwanted, wanted};
use super::table::{id_part, read_pages};
use super::{Sandbox, SandboxError, Sandboxes};
use crate::driver::request::Request;
use crate::store::documents::{DocumentChanges, Kind};

const TURN: Duration = Duration::from_millis(500);

/// Every so many turns the store is asked which sandboxes have ended, and what else is due.
const TURNS_PER_LOOK: u32 = 10;

/// How late a supervisor may be with ending its sandbox.
const LATE_MS: Millis = 2000;

/// How long a paused sandbox keeps its processes if nothing needs its memory sooner.
const STOPPED_MS_MAX: Millis = 24 * 60 * 60 * 1000;

impl Sandboxes {
    /// Serves sandboxes whenever this coordinator leads. Never returns.
    pub(crate) async fn run(self: Arc<Self>) {
        let Some(mut leading) = self.api.live.as_ref().map(|live| live.leading.clone()) else { return };
        // Also when this is dropped: links end with the term.
        let _term = Term(&self);
        while leading.wait_for(|leading| *leading).await.is_ok() {
            tokio::select! {
                _ = leading.changed() => {}
                () = self.lead() => {}
            }
            drop(Term(&self));
        }
    }

    async fn lead(self: &Arc<Self>) {
        while let Err(error) = self.table.load(&*self.api.store).await {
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

    fn turn(self: &Arc<Self>, asks_store: bool) {
        let (all, now) = (self.table.all(), wall_ms());
        let count = |phase| all.iter().filter(|sandbox| sandbox.record().phase(now) == phase).count();
        for (state, count) in
            [("running", count(Phase::Running)), ("paused", count(Phase::Paused)), ("spare", self.spares.count())]
        {
            metrics::gauge!("longshore_sandboxes", "state" => state).set(count as f64);
        }
        for sandbox in all {
            let record = sandbox.record();
            let is_due = matches!(record.state, State::Running(_)) && now >= record.until_ms;
            if record.is_forgotten(now) {
                self.table.forget(&record.id);
            } else if is_due || (asks_store && record.ending().is_none()) {
                self.in_background(sandbox, false);
            }
        }
    }

    /// Somebody waits for memory: spares give theirs back, and then the sandbox that was paused longest ago.
    pub(super) async fn make_room(self: &Arc<Self>) {
        if self.spares.count() > 0 {
            return self.drop_spares(|_| true).await;
        }
        let stopped = self.table.all().into_iter().filter(|it| matches!(it.record().state, State::Stopped(_)));
        if let Some(oldest) = stopped.filter(|it| it.turn.try_lock().is_ok()).min_by_key(|it| it.record().until_ms) {
            self.in_background(oldest, true);
        }
    }

    /// Whether the step of a run waits for memory.
    pub(super) async fn lacks_room(&self, run: longshore_protocol::RunId) -> Result<bool, SandboxError> {
        let state = self.api.store.run(run).await?;
        let Some(execution) = state.and_then(|state| state.view.steps.first().map(|step| step.execution)) else {
            return Ok(false);
        };
        let live = self.api.command(|reply| Request::LiveStep { run, execution, reply }).await?;
        Ok(live.is_some_and(|live| live.needs_room || matches!(live.waits, Some(WaitsFor::Room { .. }))))
    }

    /// Unless somebody else is changing it: a worker that is away holds up no other's sandboxes.
    fn in_background(self: &Arc<Self>, sandbox: Arc<Sandbox>, needs_room: bool) {
        let service = Arc::clone(self);
        spawn(async move {
            let Ok(_alone) = needs_room.then(|| service.making_room.try_lock()).transpose() else { return };
            let Ok(_turn) = sandbox.turn.try_lock() else { return };
            if let Err(error) = service.catch_up(&sandbox, needs_room).await {
                tracing::debug!(sandbox = sandbox.record().id, %error, "cannot look after a sandbox now");
            }
        });
    }

    /// Makes a record say what has happened, and does what is due.
    async fn catch_up(&self, sandbox: &Sandbox, needs_room: bool) -> Result<(), SandboxError> {
        let (record, now) = (sandbox.record(), wall_ms());
        if let Some(place) = record.place()
            && let Some(ending) = self.ending(place).await?
        {
            return self.end_in_turn(sandbox, ending).await;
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
            (State::Stopped(_), _) if needs_room || now >= record.until_ms + STOPPED_MS_MAX => {
                self.store(sandbox).await
            }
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
        let mut due = read_pages(&*self.api.store, (Kind::UnwantedSnapshot, ""), id).await?;
        let engines: BTreeSet<_> = self.api.workers().into_iter().filter(|it| it.alive).map(|it| it.engine).collect();
        due.retain(|it| wall_ms() >= it.from_ms && engines.contains(&it.engine));
        if due.is_empty() {
            return Ok(());
        }
        let listed = self.api.command(|reply| Request::Snapshots { reply }).await?;
        due.retain(|it| !listed.iter().any(|view| view.needed && view.snapshot == it.snapshot));
        let snapshots = due.iter().map(|it| (it.snapshot.clone(), it.engine.clone())).collect();
        self.api.command(|reply| Request::RemoveSnapshots { snapshots, reply }).await?;
        Ok(self.api.save(due.iter().flat_map(|it| wanted(&it.snapshot)).collect()).await?)
    }
}

/// Forgets what was the leader's when it is dropped.
struct Term<'a>(&'a Sandboxes);

impl Drop for Term<'_> {
    fn drop(&mut self) {
        self.0.table.unload();
        self.0.spares.remove(|_| true);
        for state in ["running", "paused", "spare"] {
            metrics::gauge!("longshore_sandboxes", "state" => state).set(0.0);
        }
    }
}
