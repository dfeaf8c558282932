//! Staged snapshots: an image or a cached snapshot with sources already in it (P36).
//!
//! A worker stages two things. One is the updated sources of a cached parent that has several children. The other is
//! the base tar of a large source that has deltas (tars of later changes). Staging is only an optimization. If it fails
//! or does not apply, the step gets the same files written into its own container. Both kinds have a layer with the
//! sources of an earlier run, so the coordinator keeps them out of the images that leave the fleet.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

use longshore_engine::{ContainerName, ContainerSpec, Engine, Entrypoint, SnapshotForm};
use longshore_protocol::features::Shape;
use longshore_protocol::job::{Job, Network, Source, StepSpec};
use longshore_protocol::process::ordered_id;
use longshore_protocol::sources::{Kind, Name, name_in_container, targets_overlap};
use longshore_protocol::{ExecutionId, Fence, InfraStage, SnapshotId};

use super::inject::{Destination, Layers};
use super::{Staged, unprepared, update};
use crate::files::filter::Choice;
use crate::policy::{self, Cause};
use crate::state::context::Context;
use crate::state::host_disk::InUse;
use crate::step::command;
use crate::step::task::{End, Task, unless_stopped};
use crate::workspace::{commit, container};

/// The minimum size of a source's base tar for it to be kept as a snapshot. A smaller base is unpacked in less time
/// than a container takes to start.
const BASE_BYTES_MIN: u64 = 4 << 20;

/// The overlay refuses to move a directory of a lower layer whose path is longer than this (`redirect_max`).
const PATH_BYTES_MAX: usize = 256;

/// The Engine mounts something at or below these paths, so a commit does not include files that are written there.
const MOUNTED: [&str; 4] = ["/dev", "/etc", "/proc", "/sys"];

/// A snapshot on the Engine that has sources already unpacked into it. It is not evicted while this value exists.
pub(crate) struct StagedSnapshot {
    pub(crate) id: SnapshotId,
    pub(crate) has: Staged,
    /// Whether this attempt created the snapshot.
    pub(crate) is_new: bool,
    _in_use: InUse,
}

/// Finds or creates a snapshot that consists of `from` with the step's sources already unpacked. `from` is the image or
/// cached snapshot that the step would otherwise start from.
pub(crate) async fn find_or_make<E: Engine>(context: &Context<E>, task: &Task, from: &str) -> Option<StagedSnapshot> {
    let has = worth_staging(&task.job.spec).filter(|_| task.workspace.is_supervised())?;
    // A step can rename the directories of sources that were written into its container, and must not lose that. An
    // update is different: without the cache, its files would come from the parent's snapshot too.
    if has != Staged::Update && !(policy::renames_directories(&task.job) && context.engine.may_give_roots()) {
        return None;
    }
    Box::pin(stage(context, task, from, has)).await
}

fn worth_staging(spec: &StepSpec) -> Option<Staged> {
    match spec.features.tracked_sources.as_deref() {
        _ if spec.features.fresh || spec.features.push.is_some() => return None,
        Some(tracked) if tracked.update.is_some() => return tracked.has_siblings.then_some(Staged::Update),
        // The times of these steps' files depend on the run.
        Some(tracked) if !tracked.overwritten.is_empty() || tracked.completes_parent => return None,
        Some(_) | None => {}
    }
    let (index, source) = spec.sources.iter().enumerate().max_by_key(|(_, source)| source.bytes)?;
    // Check that this source's target does not overlap an earlier source or a mount. An overlap would give wrong files,
    // because this source is unpacked into the snapshot before all others, and without the step's mounts.
    let earlier = spec.sources[..index].iter().map(|earlier| &earlier.target);
    let mut others = earlier.chain(spec.features.shape.mount_points()).map(String::as_str).chain(MOUNTED);
    let stands_alone = !others.any(|other| targets_overlap(other, &source.target));
    (stands_alone && source.bytes >= BASE_BYTES_MIN && !source.deltas.is_empty()).then_some(Staged::Base(index))
}

async fn stage<E: Engine>(context: &Context<E>, task: &Task, from: &str, has: Staged) -> Option<StagedSnapshot> {
    let mut stop = task.attempt.stop.clone();
    let content = Content::of(context, &task.job.spec, has);
    let content = unless_stopped(&mut stop, InfraStage::Prepare, content).await.ok()?.ok()?;
    let image = context.find_image(from).await.ok()??.id.0;
    let id = SnapshotId::staged(&content.describe(&task.job, &image), task.image?);
    let in_use = context.host_disk.hold(vec![id.clone()]);
    let _turn = unless_stopped(&mut stop, InfraStage::Prepare, context.staging.lock(&id)).await.ok()?;
    let is_new = !context.engine.snapshot_exists(&id).await.ok()?;
    if is_new {
        if content.has_new_deletions() || context.staging.has_failed(&id) {
            return None;
        }
        // Use a different name from the attempt's own container, because a restarted worker must not adopt this
        // container.
        let fence = Fence { execution: ExecutionId(ordered_id()), ..task.fence.clone() };
        let made = make(context, task, &scratch_container(&task.job, &fence, image), &content, &id).await;
        container::remove(context, &ContainerName::of(&fence)).await;
        if let Err(end) = made {
            tracing::info!(snapshot = %id, outcome = %end.outcome, "cannot stage sources");
            if stop.reason().is_none() {
                context.staging.note_failure(id);
            }
            return None;
        }
    }
    context.host_disk.note_use(&id);
    Some(StagedSnapshot { id, has, is_new, _in_use: in_use })
}

/// The sources that a staged snapshot adds to the image that it is based on.
enum Content {
    /// The changes that bring the cached parent's sources up to date.
    Update,
    Base {
        /// The source with only its base tar, without the tars of later changes.
        source: Source,
        /// The files of the base tar that later changes delete. They are left out of the snapshot, because applying the
        /// changes to a step's container cannot delete files.
        deleted: BTreeSet<Name>,
        /// Whether the newest delta deletes any entries.
        has_new_deletions: bool,
    },
}

impl Content {
    async fn of<E: Engine>(context: &Context<E>, spec: &StepSpec, has: Staged) -> Result<Self, End> {
        let Staged::Base(index) = has else { return Ok(Self::Update) };
        let source = &spec.sources[index];
        let mut changes = Layers::load(context, source).await?.changes;
        changes.retain(|_, change| change.kind == Kind::Removed);
        Ok(Self::Base {
            source: Source::whole(source.blob.clone(), source.bytes, &source.target),
            has_new_deletions: changes.values().any(|change| change.layer == source.deltas.len()),
            deleted: changes.into_keys().collect(),
        })
    }

    /// Whether the source's newest delta deletes files. No snapshot is made in that case: if every edit deleted
    /// something, each snapshot would be used only once.
    fn has_new_deletions(&self) -> bool {
        matches!(self, Self::Base { has_new_deletions: true, .. })
    }

    /// Serializes everything that determines the snapshot's files. The snapshot's name is derived from the result.
    fn describe(&self, job: &Job, image: &str) -> Vec<u8> {
        let described = match self {
            Self::Update => {
                let update = job.spec.features.tracked_sources.as_ref().map(|it| (&it.update, &it.inherited));
                serde_json::to_vec(&(&job.tenant, image, update))
            }
            Self::Base { source, deleted, .. } => {
                serde_json::to_vec(&(&job.tenant, image, &job.spec.user, source, deleted))
            }
        };
        described.expect("texts and numbers are JSON")
    }
}

/// Describes the temporary container in which the snapshot is made. No command runs in this container, so it takes only
/// the resource limits from the step.
fn scratch_container(job: &Job, fence: &Fence, image: String) -> ContainerSpec {
    let mut command = command::of(fence, &job.spec, &Entrypoint::default(), Vec::new());
    command.workdir = None;
    command.user = None;
    ContainerSpec {
        name: ContainerName::of(fence),
        image,
        command,
        resources: job.spec.resources,
        network: Network::None,
        tenant: job.tenant.clone(),
        shape: Shape::default(),
        hosts: Vec::new(),
        wants_root: policy::staged_form(job) == SnapshotForm::Fastest,
    }
}

/// Creates the `scratch` container, writes the sources into it, and commits it as `id`. The caller removes the
/// container.
async fn make<E: Engine>(
    context: &Context<E>,
    task: &Task,
    scratch: &ContainerSpec,
    content: &Content,
    id: &SnapshotId,
) -> Result<(), End> {
    let spec = &task.job.spec;
    let form = policy::staged_form(&task.job);
    let volumes = container::create(context, scratch).await.map_err(End::unprepared)?.volumes;
    context.engine.expect_snapshot(&scratch.name);
    let to = Destination { container: &scratch.name, user: spec.user.as_deref(), shape: &Shape::default() };
    let write = async {
        let Content::Base { source, deleted, .. } = content else {
            return update::apply(context, to, &spec.features.tracked_sources.clone().unwrap_or_default()).await;
        };
        // Give up if the image declares any volume, even outside the sources' target. A symbolic link could lead from
        // the target into the volume, whose files a commit does not include.
        if !volumes.is_empty() {
            return Err(unprepared("the image declares VOLUMEs, which no snapshot has".to_owned()));
        }
        let longest = AtomicUsize::new(0);
        let choose = |name: &[u8]| {
            longest.fetch_max(name_in_container(&source.target, name).len(), Ordering::Relaxed);
            if deleted.contains(name) { Choice::Skip } else { Choice::Copy }
        };
        Layers::load(context, source).await?.inject(context, to, Some(&choose)).await?;
        if longest.load(Ordering::Relaxed) >= PATH_BYTES_MAX {
            return Err(unprepared("a path is too long to be renamed in a snapshot".to_owned()));
        }
        Ok(())
    };
    unless_stopped(&mut task.attempt.stop.clone(), InfraStage::Prepare, Box::pin(write)).await??;
    commit::commit(context, &scratch.name, id, Cause::Sources, form).await.map(drop).map_err(End::unprepared)
}
