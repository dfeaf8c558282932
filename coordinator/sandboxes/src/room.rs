//! A sandbox that waits for memory gets that of spares, and then of paused sandboxes, which keep only their files.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use longshore_core::view::WaitsFor;
use longshore_documents::sandboxes::{Container, State};
use longshore_driver::request::Request;
use longshore_protocol::{RunId, WorkerId};
use tokio::time::sleep;

use crate::patience::Patience;
use crate::{Sandbox, SandboxError, Sandboxes};

/// How often a sandbox that has not started asks whether it waits for memory.
const PAUSE: Duration = Duration::from_secs(1);

/// Where a sandbox waits for memory.
enum Waits {
    Anywhere,
    /// This worker has claimed it.
    At(WorkerId),
    /// No worker has claimed it, and more memory would not help.
    Unclaimed,
}

impl Sandboxes {
    /// The memory that a sandbox counts for.
    pub(crate) fn reserved_bytes(&self, container: &Container) -> u64 {
        container.memory_bytes / u64::from(self.config.overcommit.max(1))
    }

    /// Runs for as long as the sandbox of this run has not started. Returns only if its client can wait no longer.
    pub(crate) async fn keep_making_room(
        self: &Arc<Self>,
        run: RunId,
        container: &Container,
        patience: &Patience,
    ) -> SandboxError {
        let mut has_waited_for_room = false;
        loop {
            sleep(PAUSE).await;
            let waits = self.waits_for_room(run).await.ok().flatten();
            has_waited_for_room |= matches!(waits, Some(Waits::Anywhere | Waits::At(_)));
            // A start that is merely slow goes on, so that the next request finds the image on its host.
            if waits.is_some() && patience.has_left() {
                return SandboxError::Abandoned;
            }
            if (waits.is_some() || has_waited_for_room) && patience.is_due() {
                return SandboxError::NoRoom("no worker had room in time".to_owned());
            }
            // A cancel that is dropped half-way leaves a spare, which ends by itself.
            if let Some(waits @ (Waits::Anywhere | Waits::At(_))) = waits
                && !self.drop_spares(|_| true).await
                && let Some(paused) = self.gives_way(&waits, self.reserved_bytes(container))
            {
                paused.term().in_background(Arc::clone(self).take_memory_of(paused));
            }
        }
    }

    async fn waits_for_room(&self, run: RunId) -> Result<Option<Waits>, SandboxError> {
        let Some(step) = self.service.store.run(run).await?.and_then(|mut state| state.view.steps.pop()) else {
            return Ok(None);
        };
        let live = self.service.command(|reply| Request::LiveStep { run, execution: step.execution, reply }).await?;
        Ok(live.and_then(|live| match live.waits {
            Some(WaitsFor::Room { .. }) => Some(Waits::Anywhere),
            _ if step.attempts.last().is_none_or(|attempt| attempt.worker.is_none()) => Some(Waits::Unclaimed),
            _ => step.attempts.last()?.worker.clone().filter(|_| live.needs_room).map(Waits::At),
        }))
    }

    /// The one that was paused longest ago, on a host that would have so many bytes without its paused ones.
    fn gives_way(&self, waits: &Waits, bytes: u64) -> Option<Arc<Sandbox>> {
        let mut hosts = self.service.workers();
        hosts.retain(|host| !host.draining && self.links.has(&host.worker));
        let mut room: BTreeMap<_, _> =
            hosts.into_iter().map(|host| (host.worker, host.capacity.memory_bytes.unwrap_or(u64::MAX))).collect();
        // One that is larger than any host runs alone on the largest.
        let bytes = bytes.min(*room.values().max()?);
        let mut all = self.table.all();
        for record in all.iter().map(|sandbox| sandbox.record()) {
            if let State::Running(place) = &record.state
                && let Some(room) = room.get_mut(&place.worker)
            {
                *room = room.saturating_sub(self.reserved_bytes(&record.container));
            }
        }
        let would_help = |worker: &WorkerId| {
            room.get(worker).is_some_and(|room| *room >= bytes) && !matches!(waits, Waits::At(other) if other != worker)
        };
        all.retain(|it| matches!(&it.record().state, State::Stopped(place) if would_help(&place.worker)));
        all.retain(|it| it.turn.try_lock().is_ok());
        all.into_iter().min_by_key(|it| (it.failed_stores.load(Ordering::Relaxed), it.record().until_ms))
    }

    /// One at a time: the next one gives way only if that was not enough.
    async fn take_memory_of(self: Arc<Self>, paused: Arc<Sandbox>) {
        let (Ok(_alone), Ok(_turn)) = (self.making_room.try_lock(), paused.turn.try_lock()) else { return };
        if matches!(paused.record().state, State::Stopped(_))
            && let Err(error) = self.store(&paused).await
            && paused.failed_stores.fetch_add(1, Ordering::Relaxed) == 0
        {
            tracing::warn!(sandbox = paused.record().id, %error, "a paused sandbox cannot give its memory back");
        }
    }
}
