//! Identifies the steps that start from the same files, and decides which steps can use one container in turn.

use longshore_protocol::fit::MadeWith;
use longshore_protocol::job::{Base, Job, Resources};
use longshore_protocol::{ImageHash, RunId, SnapshotId};

use crate::disk::records::AttemptKey;

/// Identifies a group of sibling steps, which start from the same files with the same settings.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Fork {
    /// The parent attempt, or `None` for steps that start from an image. The snapshot's name alone would not identify
    /// the files, because a cached snapshot can be replaced under the same name.
    pub(crate) parent: Option<AttemptKey>,
    /// The parent's snapshot, or the image's id for steps that start from an image.
    pub(crate) snapshot: SnapshotId,
    /// The step's user, who owns the directories that a root has got above its mount points.
    pub(crate) user: Option<String>,
    pub(crate) kin: Kin,
}

/// What the steps that use one container in turn have in common, even if they start from different files.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Kin {
    pub(crate) scope: Scope,
    /// The image that the files started from, if it is known.
    pub(crate) image: Option<ImageHash>,
    pub(crate) made_with: MadeWith,
    /// Rows share no container with other steps, because they start from an ordinary copy of their parent.
    pub(crate) of_rows: bool,
}

/// Whom a container may serve.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Scope {
    /// The steps of one run. So an untrusted pull request never precedes another run's step, which may have a secret.
    Run(RunId),
    /// Any one sandbox, because nothing has run in the container. It has `fixed_limits` if those cannot be changed.
    Unused { fixed_limits: Option<Resources> },
}

impl Fork {
    /// The siblings of `job`, which starts from this snapshot of its parent.
    pub(crate) fn of_parent(parent: AttemptKey, snapshot: SnapshotId, job: &Job) -> Self {
        let image = if let Base::Parent { image, .. } = job.base { image } else { None };
        Self { parent: Some(parent), ..Self::of_image(snapshot, image, job) }
    }

    /// The siblings of `job`, which has no parent. `snapshot` is its image, or that image with its sources.
    pub(crate) fn of_image(snapshot: SnapshotId, image: Option<ImageHash>, job: &Job) -> Self {
        let made_with = MadeWith::of(&job.tenant, &job.spec);
        let kin = Kin { scope: Scope::Run(job.run), image, made_with, of_rows: job.spec.features.row.is_some() };
        Self { parent: None, snapshot, user: job.spec.user.clone(), kin }
    }
}
