//! Sandboxes that the coordinator drives itself, for the runners of Git hosts.

use std::sync::Arc;
use std::time::Duration;

use longshore_core::journal::Millis;
use longshore_documents::sandboxes::{Container, Ending, OnTimeout, Ports, Sizes};
use longshore_driver::request::Request;
use longshore_protocol::features::{Egress, KeptFiles};
use longshore_service::caller::Caller;
use longshore_storage::store::documents::DocumentChanges;
use longshore_supervisor::calls::Call;
use tokio::time::timeout;

use crate::unwanted::unwanted;
use crate::{Patience, Sandbox, SandboxError, Sandboxes, Wanted};

/// How long a worker may take to report that a sandbox has exited. This covers its restart.
const EXIT_WAIT: Duration = Duration::from_mins(1);

/// An internal sandbox to create.
#[derive(Clone)]
pub struct InternalSandbox {
    /// Who pays for the sandbox.
    pub tenant: String,
    /// INVARIANT: its equipment has labels.
    pub container: Container,
    /// `None` means no network.
    pub egress: Option<Egress>,
    /// How long the sandbox may run.
    pub timeout_ms: Millis,
}

impl Sandboxes {
    /// Waits in the pool's queue for as long as `patience` allows.
    pub async fn create_internal(
        self: &Arc<Self>,
        order: InternalSandbox,
        patience: Patience,
    ) -> Result<Arc<Sandbox>, SandboxError> {
        let InternalSandbox { tenant, container, egress, timeout_ms } = order;
        let by = Caller::acting_for(&tenant);
        let mut template = self.bare_template(tenant, &container.image);
        template.container = container;
        let wanted = Wanted {
            request_id: None,
            timeout_ms,
            on_timeout: OnTimeout::End,
            env: [].into(),
            metadata: [].into(),
            egress,
            ports: Ports::default(),
            sizes: Sizes::default(),
            retention_ms: None,
            patience,
            extras: None,
        };
        Box::pin(self.create_from(&by, &template.container.image, &template, wanted)).await
    }

    /// Ends a sandbox, unless it has ended. With an exit code its run passes or fails, and otherwise it is cancelled.
    pub async fn conclude(self: &Arc<Self>, sandbox: &Arc<Sandbox>, code: Option<u8>) -> Result<(), SandboxError> {
        if let Some(code) = code {
            // The sandbox may be gone before its reply has arrived.
            drop(self.call(&Arc::clone(sandbox).into(), &Call::Exit(code)).await);
            drop(timeout(EXIT_WAIT, sandbox.ended()).await);
        }
        self.end(sandbox, Ending::Killed).await
    }

    /// Takes a snapshot, which is soon deleted unless the caller saves [`keep_until`](Self::keep_until).
    pub async fn files_of(&self, sandbox: &Sandbox) -> Result<KeptFiles, SandboxError> {
        Ok(self.commit_in_turn(sandbox).await?.1)
    }

    /// The change that sets when a snapshot is deleted.
    pub fn keep_until(files: &KeptFiles, until_ms: Millis) -> DocumentChanges {
        unwanted(files, until_ms)
    }

    /// Whether a live worker has a snapshot, or a new leader cannot rule that out yet. A sandbox would otherwise wait
    /// for a worker to come back.
    pub async fn can_reach(&self, files: &KeptFiles) -> Result<bool, SandboxError> {
        if self.read_hosts(|all| all.iter().any(|worker| worker.alive && worker.engine == files.engine)) {
            return Ok(true);
        }
        let names = vec![files.snapshot.clone()];
        let views = self.service.command(|reply| Request::SnapshotsNamed { names, reply }).await?;
        Ok(views.is_none_or(|views| views.iter().any(|view| !view.workers.is_empty())))
    }
}
