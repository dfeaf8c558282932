//! Takes a snapshot of a sandbox's files. Snapshots are used to create templates, to copy (fork) sandboxes, and to
//! pause a sandbox without keeping its processes.

use std::sync::Arc;

use futures_util::future::join_all;
use longshore_core::journal::Millis;
use longshore_documents::sandboxes::{Container, Ending, Phase, Record, Sizes};
use longshore_protocol::event::AttemptId;
use longshore_protocol::features::KeptFiles;
use longshore_protocol::link::Order;
use longshore_protocol::process::{ordered_id, wall_ms};
use longshore_protocol::{Attempt, ExecutionId, Fence, SnapshotId};
use longshore_service::caller::Caller;
use longshore_supervisor::calls::{Call, Reply};

use crate::call::CallError;
use crate::lifecycle::{self, Event};
use crate::patience::Patience;
use crate::requests::Wanted;
use crate::templates::{Source, Template, TemplateName};
use crate::unwanted::{unwanted, wanted};
use crate::{Sandbox, SandboxError, Sandboxes};

/// How long a new snapshot is kept if nothing uses it. This is longer than it takes to finish the snapshot and start
/// sandboxes from it, so only snapshots that a crash left behind expire.
const CLAIM_MS: Millis = 60 * 60 * 1000;

impl Sandboxes {
    /// Saves a sandbox's files as a template. Without `name`, the template gets a random name.
    pub async fn snapshot(&self, sandbox: &Sandbox, name: Option<TemplateName>) -> Result<Template, SandboxError> {
        let (record, files) = self.commit_in_turn(sandbox).await?;
        let name = name.unwrap_or_else(TemplateName::random);
        let template = template_of(&record, name, files.clone());
        self.set_templates(std::slice::from_ref(&template), wanted(&files.snapshot)).await.map(|()| template)
    }

    /// Creates `count` sandboxes with this sandbox's files and settings. Each fork starts or fails independently.
    pub async fn fork(
        self: &Arc<Self>,
        by: &Caller,
        sandbox: &Sandbox,
        count: usize,
        timeout_ms: Millis,
        patience: Patience,
    ) -> Result<Vec<Result<Arc<Sandbox>, SandboxError>>, SandboxError> {
        let (record, files) = self.commit_in_turn(sandbox).await?;
        let template = template_of(&record, TemplateName::random(), files.clone());
        let Record { on_timeout, metadata, reach, ports, retention_ms, .. } = Record::clone(&record);
        let like_parent = Wanted {
            request_id: None,
            timeout_ms,
            on_timeout,
            env: [].into(),
            metadata,
            egress: reach.egress,
            ports,
            sizes: Sizes::default(),
            retention_ms,
            patience,
            extras: Some(Box::default()),
        };
        let forks = (0..count).map(|_| self.create_from(by, &record.template, &template, like_parent.clone()));
        let forks = join_all(forks).await;
        if like_parent.patience.has_left() {
            // Kill the copies of the sandbox that have already started, because the client has disconnected and will
            // never learn their ids.
            let ended = join_all(forks.iter().flatten().map(|fork| self.end(fork, Ending::Killed))).await;
            for error in ended.into_iter().filter_map(Result::err) {
                tracing::warn!(%error, "cannot end a fork whose client has disconnected");
            }
        }
        // Schedule the snapshot's deletion, because the new sandboxes' containers now hold the files. If this save
        // fails, the snapshot is deleted after `CLAIM_MS`.
        if let Err(error) = self.service.save(unwanted(&files, 0)).await {
            tracing::warn!(%error, "cannot schedule the deletion of a fork's snapshot");
        }
        Ok(forks)
    }

    /// Saves a paused sandbox's files and deletes its container. The caller holds the sandbox's `turn` lock.
    pub(crate) async fn store(&self, sandbox: &Sandbox) -> Result<(), SandboxError> {
        let record = sandbox.record();
        let Some(run) = record.place().map(|place| place.claim.run) else { return Ok(()) };
        let files = self.commit(sandbox).await?;
        let keep = wanted(&files.snapshot);
        let stored = lifecycle::next(&record, Event::StoreFiles(files), wall_ms())?;
        self.update(sandbox, stored, keep).await?;
        self.cancel(run).await
    }

    pub(crate) async fn commit_in_turn(&self, sandbox: &Sandbox) -> Result<(Arc<Record>, KeptFiles), SandboxError> {
        let _turn = sandbox.turn.lock().await;
        Ok((sandbox.record(), self.commit(sandbox).await?))
    }

    /// Suspends a sandbox's processes while its worker takes a snapshot. The snapshot is deleted later, unless the
    /// caller marks it as [`wanted`].
    async fn commit(&self, sandbox: &Sandbox) -> Result<KeptFiles, SandboxError> {
        let record = sandbox.record();
        check_storable(&record.container)?;
        let place = record
            .place()
            .filter(|_| record.phase(wall_ms()) != Phase::Ended)
            .ok_or_else(|| SandboxError::unusable(&record))?;
        let worker = self.host(&place.worker);
        let unknown =
            || SandboxError::Unreachable(record.id.clone(), format!("worker {} is not known yet", place.worker));
        let made_by = AttemptId { run: place.claim.run, execution: ExecutionId(ordered_id()), attempt: Attempt(1) };
        let fence = Fence { execution: made_by.execution, attempt: made_by.attempt, owner: place.worker.clone() };
        let snapshot = SnapshotId::ephemeral(&fence);
        let engine = worker.ok_or_else(unknown)?.engine;
        let (image, below) = record.container.files.as_ref().map_or((None, 0), |files| (files.image, files.bytes));
        let mut files = KeptFiles { snapshot, made_by, engine, image, bytes: below };
        self.service.save(unwanted(&files, wall_ms() + CLAIM_MS)).await?;

        let order =
            Order { commit: Some(files.snapshot.clone()), ..Order::call(place.claim.clone(), record.reach.clone()) };
        let committed = async {
            let (_, mut held) = self.ask_at(place, &record.reach, &Call::Hold).await?;
            tokio::select! {
                biased;
                // The sandbox's processes stay suspended only while the `Hold` call is open. Fail if that call ends
                // before the snapshot is done, because running processes could make the snapshot inconsistent.
                released = held.reply() => released.and(Err(CallError::BrokeOff(std::io::ErrorKind::InvalidData.into()))),
                reply = async { self.open_at(place, &order, None).await?.reply().await } => reply,
            }
        };
        match committed.await {
            Ok(Reply::Committed(bytes)) => files.bytes = below.saturating_add(bytes),
            Ok(_) => return Err(SandboxError::unexpected()),
            Err(error) => return Err(self.explain(sandbox, error).await),
        }
        Ok(files)
    }
}

pub(crate) fn check_storable(container: &Container) -> Result<(), SandboxError> {
    let reason = "a snapshot would lack the files of this sandbox's services, volumes or Docker Engine";
    if container.equipment.fits_a_snapshot() { Ok(()) } else { Err(SandboxError::Invalid(reason.to_owned())) }
}

fn template_of(record: &Record, name: TemplateName, files: KeptFiles) -> Template {
    Template {
        tenant: record.tenant.clone(),
        name,
        created_at_ms: wall_ms(),
        container: Container { files: Some(files), ..record.container.clone() },
        settings: record.settings.clone(),
        service: record.service.clone(),
        setup: None,
        source: Source::Sandbox(record.id.clone()),
    }
}
