//! Frees memory for a sandbox that is waiting to start: paused sandboxes lose their processes and keep only their files.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use longshore_core::view::{WaitsFor, WorkerView};
use longshore_documents::sandboxes::{Container, SandboxState};
use longshore_driver::request::Request;
use longshore_protocol::{RunId, WorkerId};
use tokio::time::sleep;

use crate::patience::Patience;
use crate::{Sandbox, SandboxError, Sandboxes};

/// How often to check whether a sandbox that has not started is waiting for memory.
const PAUSE: Duration = Duration::from_secs(1);

/// While no memory could be freed, the check is made only after so many pauses. Hundreds of requests may wait at once.
const QUIET_PAUSES: u64 = 10;

/// On which worker, if any, freeing memory would help a sandbox that is waiting to start.
enum Waits {
    Anywhere,
    /// This worker has accepted the sandbox, but lacks the memory to start it.
    At(WorkerId),
    /// No worker has accepted the sandbox yet, for a reason other than a lack of memory.
    Unclaimed,
    /// A host is pulling this image.
    Image(String),
}

impl Sandboxes {
    /// The memory that the scheduler reserves for a sandbox.
    pub(crate) fn reserved_bytes(&self, container: &Container) -> u64 {
        if container.equipment.is_helper {
            return 0;
        }
        let of_services = container.equipment.services.iter().filter_map(|service| service.resources.memory_bytes);
        of_services.fold(container.memory_bytes, u64::saturating_add) / u64::from(self.config.overcommit.max(1))
    }

    /// Keeps freeing memory until the caller drops this future. Returns only if the client can wait no longer.
    pub(crate) async fn keep_making_room(
        self: &Arc<Self>,
        run: RunId,
        container: &Container,
        patience: &Patience,
    ) -> SandboxError {
        let mut has_waited_for_room = false;
        let mut pauses = 0_u64;
        loop {
            sleep(PAUSE).await;
            pauses += 1;
            let can_act = patience.is_due() || patience.has_left() || self.table.census.paused() > 0;
            if !can_act && !pauses.is_multiple_of(QUIET_PAUSES) {
                continue;
            }
            let waits = self.waits_for_room(run).await.ok().flatten();
            if let Some(Waits::Image(image)) = &waits
                && !patience.has_left()
            {
                if patience.ends_wait_for_files() {
                    return SandboxError::Preparing(format!("the image {image} is still being pulled"));
                }
                continue;
            }
            has_waited_for_room |= matches!(waits, Some(Waits::Anywhere | Waits::At(_)));
            // If the client has disconnected, give up only if no worker has begun. Let a slow start continue, so that
            // its image is already built for the next request. A pull goes on in any case.
            if waits.is_some() && patience.has_left() {
                return SandboxError::Abandoned;
            }
            if (waits.is_some() || has_waited_for_room) && patience.is_due() {
                return SandboxError::NoRoom("no worker had room in time".to_owned());
            }
            if let Some(waits @ (Waits::Anywhere | Waits::At(_))) = waits
                && let Some(paused) = self.gives_way(&waits, self.reserved_bytes(container))
            {
                paused.term().spawn(Arc::clone(self).take_memory_of(paused));
            }
        }
    }

    async fn waits_for_room(&self, run: RunId) -> Result<Option<Waits>, SandboxError> {
        let Some(step) = self.step_of(&mut self.watch_run(run)?).await? else { return Ok(None) };
        let live = self.service.command(|reply| Request::LiveStep { run, execution: step.execution, reply }).await?;
        Ok(live.and_then(|live| match live.waits {
            Some(WaitsFor::Room { .. }) => Some(Waits::Anywhere),
            Some(WaitsFor::Image { reference }) => Some(Waits::Image(reference)),
            _ if step.attempts.last().is_none_or(|attempt| attempt.worker.is_none()) => Some(Waits::Unclaimed),
            _ => step.attempts.last()?.worker.clone().filter(|_| live.needs_room).map(Waits::At),
        }))
    }

    /// Chooses a paused sandbox to evict from memory. A host is considered only if evicting its paused sandboxes would
    /// leave `bytes` free. Prefers the sandbox with the fewest failed evictions, and then the one that has been paused
    /// longest.
    fn gives_way(&self, waits: &Waits, bytes: u64) -> Option<Arc<Sandbox>> {
        // Skip the search while another request is freeing memory.
        if self.table.census.paused() == 0 || self.making_room.try_lock().is_err() {
            return None;
        }
        let mut hosts: Vec<(WorkerId, u64)> = self.read_hosts(|all| {
            let memory = |host: &WorkerView| (host.worker.clone(), host.capacity.memory_bytes.unwrap_or(u64::MAX));
            all.iter().filter(|host| !host.draining).map(memory).collect()
        });
        hosts.retain(|(worker, _)| self.links.has(worker));
        // Cap the request at the largest host's memory, because an even larger sandbox runs alone on that host.
        let bytes = bytes.min(hosts.iter().map(|(_, memory)| *memory).max()?);
        hosts.retain(|(host, _)| !matches!(waits, Waits::At(worker) if worker != host));
        let paused = hosts.iter().flat_map(|(worker, memory)| self.table.census.evictable(worker, *memory, bytes));
        let candidates = paused.filter_map(|sandbox| {
            let SandboxState::Stopped { paused_at_ms, .. } = sandbox.record().state else { return None };
            let is_idle = sandbox.turn.try_lock().is_ok();
            is_idle.then_some(((sandbox.failed_stores.load(Ordering::Relaxed), paused_at_ms), sandbox))
        });
        candidates.min_by_key(|(rank, _)| *rank).map(|(_, sandbox)| sandbox)
    }

    /// Saves a paused sandbox's files and deletes its container, to free its memory. Sandboxes are handled one at a
    /// time, because the first might free enough.
    async fn take_memory_of(self: Arc<Self>, paused: Arc<Sandbox>) {
        let Ok(_alone) = self.making_room.try_lock() else { return };
        let Ok(_turn) = paused.turn.try_lock() else { return };
        if matches!(paused.record().state, SandboxState::Stopped { .. })
            && let Err(error) = self.store(&paused).await
            && paused.failed_stores.fetch_add(1, Ordering::Relaxed) == 0
        {
            tracing::warn!(sandbox = paused.record().id, %error, "cannot free the memory of a paused sandbox");
        }
    }
}
