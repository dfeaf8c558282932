//! Makes the snapshot that ends a container.
//!
//! ```text
//! from the step's start  load the placeholder, sync now and then
//! when it has ended      clean ─▶ swap ─▶ end the container ─▶ sync ─▶ name
//! ```
//!
//! The placeholder image is named after the container. So a second call finds a filled placeholder, even in a restarted
//! worker, and continues after the swap.

use std::path::Path;
use std::sync::Arc;

use bollard::models::ContainerStateStatusEnum::{DEAD, REMOVING};
use bollard::models::{ContainerSummary, ImageInspect};
use longshore_engine::{Committed, ContainerName, EngineError, SnapshotForm, SnapshotWay};
use longshore_protocol::SnapshotId;
use longshore_protocol::process::blocking;
use longshore_supervisor::overlay::{PendingSurvey, PlaceholderLayer};
use longshore_supervisor::wire::MARKER;

use super::placeholder::{self, Subject};
use super::{directories, ordinary, trial};
use crate::containers::names_of;
use crate::images::{exchanged, sync_by_engine};
use crate::lifecycle;
use crate::parts::Parts;
use crate::snapshots::{self, Prepared, Reach};

/// Prepares an exchange in the background. If that fails, [`seal`] tries again and reports why.
pub(crate) fn expect(parts: &Arc<Parts>, container: &ContainerName) {
    let preparation = parts.snapshots.preparation(container.as_str());
    let Ok(mut prepared) = preparation.prepared.try_lock_owned() else { return };
    if prepared.placeholder.is_some() {
        return;
    }
    let life = parts.api.life().clone();
    let parts = Arc::clone(parts);
    let container = container.clone();
    tokio::spawn(life.run_until_cancelled_owned(Box::pin(async move {
        let home = trial::verdict(&parts).await.ok()?.ok()?;
        let created = preparation.has_ended.run_until_cancelled(once_created(&parts, container.as_str())).await??;
        let parent = parts.api.inspect_image(&created.image_id?).await.ok()??;
        if snapshots::needs_flattening(&parent) {
            return None;
        }
        let draft = parts.snapshots.draft_of_container(&created.id?);
        prepared.placeholder = Some(prepare(&parts, &parent, &draft, &mut prepared).await.ok()?);
        drop(prepared);
        // A new local run is often too short to make up for one more process of the Engine.
        if parts.supervisors.duty()?.findings.is_none() {
            parts.next_load.open(&parts.api);
        }
        // Start the viewer now, where the step's end cannot interrupt that.
        parts.supervisors.in_layers(&home, |_| Ok(())).await.ok()?;
        preparation.has_ended.run_until_cancelled(placeholder::keep_syncing(&parts, &home)).await
    })));
}

/// Waits until a container exists. This lists it, because the Engine answers no inspection while a container starts.
async fn once_created(parts: &Parts, container: &str) -> Option<ContainerSummary> {
    loop {
        let next = parts.supervisors.created.notified();
        let mut listed = parts.api.list_containers(Some(("name", container))).await.ok()?.into_iter();
        match listed.find(|found| names_of(found).any(|name| name == container)) {
            None => next.await,
            found => return found,
        }
    }
}

/// Syncs the Engine's disk, even if the viewer has failed.
async fn sync(parts: &Parts) -> Result<(), EngineError> {
    match trial::verdict(parts).await? {
        Ok(home) => match placeholder::sync(parts, &home).await {
            // Only a failure to reach the layers. The Engine would not report a failure of the disk.
            Err(EngineError::Refused { operation: "supervise", .. }) => sync_by_engine(&parts.api).await,
            synced => synced,
        },
        Err(_) => sync_by_engine(&parts.api).await,
    }
}

/// Takes the container's placeholder, or creates one. The container's files must not have been swapped.
async fn prepare(
    parts: &Parts,
    parent: &ImageInspect,
    draft: &str,
    prepared: &mut Prepared,
) -> Result<PlaceholderLayer, EngineError> {
    if let Some(placeholder) = prepared.placeholder.take() {
        return Ok(placeholder);
    }
    prepared.image = Some(draft.to_owned());
    parts.snapshots.remove_image(draft).await?;
    let created = Box::pin(placeholder::create(parts, parent, draft)).await;
    if created.is_err() {
        // The containerd store keeps an image that it could not unpack.
        parts.snapshots.remove_image(draft).await?;
    }
    created
}

pub(crate) async fn seal(
    parts: &Parts,
    container: &ContainerName,
    snapshot: &SnapshotId,
    form: SnapshotForm,
    scratch: &Path,
) -> Result<Committed, EngineError> {
    let subject = Box::pin(Subject::inspect(parts, container.as_str())).await?;
    let preparation = parts.snapshots.preparation(container.as_str());
    preparation.has_ended.cancel();
    let mut prepared = preparation.prepared.lock().await;
    // A container whose first start failed was created again, with another id.
    if let Some(outdated) = prepared.image.take_if(|image| *image != subject.draft) {
        prepared.placeholder = None;
        parts.snapshots.remove_image(&outdated).await?;
    }
    // A name that has had an ordinary image keeps one, because a person or a released worker may rely on it.
    let is_replacing = snapshot.is_cached() && parts.snapshots.image_id(snapshot.as_str()).await?.is_some();
    let form = if is_replacing { SnapshotForm::Ordinary } else { form };
    let mut seal = Seal { parts, container, subject: &subject, prepared: &mut prepared, snapshot, form, scratch };
    if seal.prepared.placeholder.is_none() && Box::pin(seal.is_filled()).await? {
        return Box::pin(seal.finish(None)).await;
    }
    snapshots::check_idle(&parts.supervisors, container, &subject.inspected).await?;
    if let Some(way) = Box::pin(seal.why_commit()).await? {
        return Box::pin(seal.commit(way)).await;
    }
    match Box::pin(seal.swap()).await {
        Ok(survey) => Box::pin(seal.finish(Some(survey))).await,
        Err(error @ (EngineError::Unreachable { .. } | EngineError::ReservedNames { .. })) => Err(error),
        Err(_) if Box::pin(seal.is_filled()).await? => Box::pin(seal.finish(None)).await,
        Err(error) => {
            tracing::info!(%container, %error, "cannot exchange a container's layer, and commits it");
            // Without its placeholder, a swap that got no answer cannot happen during the commit.
            parts.snapshots.remove_image(&subject.draft).await?;
            Box::pin(seal.commit(SnapshotWay::CommitAfterFailure)).await
        }
    }
}

struct Seal<'a> {
    parts: &'a Parts,
    container: &'a ContainerName,
    subject: &'a Subject<'a>,
    prepared: &'a mut Prepared,
    snapshot: &'a SnapshotId,
    form: SnapshotForm,
    scratch: &'a Path,
}

impl Seal<'_> {
    /// Whether the container's files are already in its placeholder image.
    async fn is_filled(&mut self) -> Result<bool, EngineError> {
        let draft = &self.subject.draft;
        if self.parts.api.inspect_image(draft).await?.is_none() {
            return Ok(false);
        }
        self.prepared.image = Some(draft.clone());
        Ok(!placeholder::has_file(&self.parts.api, draft, MARKER).await?)
    }

    async fn why_commit(&self) -> Result<Option<SnapshotWay>, EngineError> {
        let parent = &self.subject.parent;
        Ok(if self.parts.supervisors.duty().is_some_and(|duty| !duty.exchanges) {
            Some(SnapshotWay::CommitConfigured)
        } else if snapshots::needs_flattening(parent)
            || self.form == SnapshotForm::Ordinary && exchanged::base_of(parent.config.as_ref()).is_none()
        {
            Some(SnapshotWay::Ordinary)
        } else if self.prepared.placeholder.is_none() && trial::verdict(self.parts).await?.is_err() {
            Some(SnapshotWay::CommitUnsupported)
        } else {
            None
        })
    }

    async fn commit(&self, way: SnapshotWay) -> Result<Committed, EngineError> {
        let Self { parts, container, snapshot, .. } = *self;
        // A commit ignores sockets: if a step replaced a file by a socket, the old file would be in the snapshot.
        if parts.supervisors.is_running(container).await.is_some() {
            match parts.supervisors.clean(container).await {
                Ok(_) => {}
                Err(error @ EngineError::BlockingTable { .. }) => return Err(error),
                Err(error) => tracing::debug!(%container, %error, "cannot clean a container before its commit"),
            }
        }
        // A running container shows its old files even after a swap. A stopped one shows the marker, and is refused.
        if way == SnapshotWay::CommitAfterFailure {
            Box::pin(lifecycle::stop_idle(parts, container)).await?;
        }
        let inspected = self.subject.inspected.clone();
        match parts.snapshots.commit_files(&parts.supervisors, container, inspected, snapshot, self.form).await {
            // An earlier call has finished the exchange, but its caller did not learn that.
            Err(EngineError::Exchanged { .. }) if parts.api.inspect_image(snapshot.as_str()).await?.is_some() => {
                Ok(Committed { bytes: self.size_of(snapshot.as_str()).await, note: None, way: SnapshotWay::Exchange })
            }
            committed => Ok(Committed { way, ..committed? }),
        }
    }

    /// Moves the container's files into its placeholder. Measuring many files takes longer than the rest of an
    /// exchange, so the survey starts first and continues in the background.
    async fn swap(&mut self) -> Result<PendingSurvey, EngineError> {
        let Self { parts, container, .. } = *self;
        let layer = prepare(parts, &self.subject.parent, &self.subject.draft, self.prepared).await?;
        let exchange = self.subject.exchange(parts, layer).await?;
        let overlay = &exchange.overlay;
        let upper = overlay.upper().to_owned();
        let surveyed = upper.clone();
        let survey = parts.supervisors.in_layers(overlay.home(), |store| store.survey(surveyed)).await?;
        let clean = async {
            let listing = parts.supervisors.in_layers(overlay.home(), |store| store.list(upper)).await?;
            parts.supervisors.clean_listed(container, listing.sockets).await?;
            // The verdict of a step must not depend on whether its files ever leave this host.
            snapshots::check_names(&listing.contents, container)
        };
        let (cleaned, synced) = tokio::join!(clean, placeholder::sync(parts, overlay.home()));
        cleaned.and(synced)?;
        placeholder::fill(parts, exchange).await.map(|()| survey)
    }

    /// Ends the container, and publishes the filled placeholder.
    async fn finish(&mut self, survey: Option<PendingSurvey>) -> Result<Committed, EngineError> {
        let Self { parts, container, snapshot, .. } = *self;
        let draft = &self.subject.draft;
        let gone = || EngineError::Gone { name: container.to_string() };
        // A removal of the container that began before the swap would go on deleting the files in their new place.
        let state = parts.api.inspect(container.as_str()).await?.state.unwrap_or_default();
        if matches!(state.status, Some(REMOVING | DEAD)) {
            return Err(gone());
        }
        Box::pin(lifecycle::stop_idle(parts, container)).await?;
        let way = match self.form {
            SnapshotForm::Fastest => {
                Box::pin(sync(parts)).await?;
                Box::pin(parts.snapshots.give_name(draft, snapshot, Reach::ThisEngine)).await?;
                SnapshotWay::Exchange
            }
            SnapshotForm::Ordinary => {
                let image = parts.images.find(draft).await?.ok_or_else(gone)?;
                Box::pin(ordinary::copy(parts, &image, snapshot, self.scratch)).await?;
                SnapshotWay::Ordinary
            }
        };
        let bytes = match blocking(|| survey?.wait().ok()).await {
            Some(survey) => Some(survey.stored_bytes),
            None => self.size_of(draft).await,
        };
        // Removing a name makes the Engine sync its list of names. After a failure, the name goes with the container.
        if parts.snapshots.remove_image(draft).await.is_ok() {
            self.prepared.image = None;
        }
        Ok(Committed { bytes, note: None, way })
    }

    async fn size_of(&self, image: &str) -> Option<u64> {
        Box::pin(directories::top_layer_bytes(self.parts, image)).await
    }
}
