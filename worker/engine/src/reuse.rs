//! Lets one container run the commands of several steps.

use longshore_protocol::job::Resources;
use longshore_protocol::reuse::ContainerUse;

use crate::{ContainerName, EngineError};

/// Prepares a container for another command. Only supervised containers run more than one command.
pub trait Reuse {
    /// Needs a supervisor. Removes all that a command left behind, except its files (`docs/containers.md`), so that
    /// another command may run in the container. After an error, or [`Cleaned::Unfit`], no further command may run in
    /// it.
    fn clean(&self, container: &ContainerName) -> impl Future<Output = Result<Cleaned, EngineError>> + Send;

    /// Needs a supervisor. Records the files of a new or clean container as its baseline, before anything is injected.
    /// Returns a reason if [`reset`](Self::reset) will not be able to restore these files. A command may start in
    /// either case. The baseline is lost on adoption.
    fn set_baseline(
        &self,
        container: &ContainerName,
    ) -> impl Future<Output = Result<Result<(), ContainerUse>, EngineError>> + Send;

    /// Tells the Engine that a step could have reused the container of an earlier sibling. If
    /// [`set_baseline`](Self::set_baseline) needs a helper to be started, the Engine is allowed to refuse baselines
    /// until this is called. Short runs then avoid that cost.
    fn expect_resets(&self);

    /// Needs a supervisor. [Cleans](Self::clean) a container, and undoes what was done to its files since its baseline.
    /// After an error, or [`Reset::Unfit`], it may only be destroyed.
    fn reset(&self, container: &ContainerName) -> impl Future<Output = Result<Reset, EngineError>> + Send;

    /// Needs a supervisor. Checks that a container is still running. Call this only for a container that has not been
    /// used since its reset.
    fn ping(&self, container: &ContainerName) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Needs a supervisor. Changes the limits of a clean container, if they differ. Every reuse begins with this call,
    /// so the call also rejects a container that is found to have lost a layer.
    fn set_limits(
        &self,
        container: &ContainerName,
        resources: &Resources,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Says which layer of a container was deleted behind the Engine's back. The container's commands keep running
    /// without that layer's files. Also returns `None` if this process cannot see the layers. Does not call the Engine.
    fn lost_layer(&self, container: &ContainerName) -> impl Future<Output = Option<String>> + Send;
}

/// The state of a container after [`Reuse::clean`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cleaned {
    /// Another command may run in the container.
    Ready,
    /// The container may still be committed, but no other command may run in it.
    Unfit {
        /// A human-readable reason.
        because: String,
    },
}

/// The state of a container after [`Reuse::reset`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reset {
    /// The container has exactly the baseline's files.
    Ready {
        /// Whether a snapshot of this container would be identical to a snapshot of a new container. They can differ
        /// because a commit writes the restored files, and drops fractions of seconds and most extended attributes.
        commits_exactly: bool,
        /// Whether a directory of the image had to be recreated. Unlike in a new container, such a directory can be
        /// renamed.
        recreated_directory: bool,
    },
    /// The container's files differ from the baseline.
    Unfit {
        /// The reason that the next sibling reports for needing a new container.
        why: ContainerUse,
        /// A human-readable reason.
        because: String,
    },
}
