//! Lets one container run the commands of several steps.

use longshore_protocol::job::Resources;
use longshore_protocol::reuse::ContainerUse;

use crate::{ContainerName, EngineError, SnapshotForm};

/// Prepares a container for another command. Only supervised containers run more than one command.
pub trait Reuse {
    /// Needs a supervisor. Whether a container that [wants a root](crate::ContainerSpec::wants_root) will probably get one.
    fn may_give_roots(&self) -> bool;

    /// Needs a supervisor. Removes all that a command left behind, except its files (`docs/containers.md`), so that
    /// another command may run in the container. After an error, or [`Cleaned::Unfit`], no further command may run in
    /// it.
    fn clean(&self, container: &ContainerName) -> impl Future<Output = Result<Cleaned, EngineError>> + Send;

    /// Needs a supervisor. [Cleans](Self::clean) a [resettable](crate::Created::resettable) container, and gives it the
    /// files that its last step started from. After an error, or [`Reset::Unfit`], it may only be destroyed. A container
    /// that was adopted is unfit. One that was [sealed](crate::Snapshots::seal) also needs a [`switch`](Self::switch).
    fn reset(&self, container: &ContainerName) -> impl Future<Output = Result<Reset, EngineError>> + Send;

    /// Gives a container that is new or was reset the files of `image`, as if it had been created from that for `user`. Returns
    /// `false` and changes nothing if `image` is missing, lacks the `form`, or rests on another ordinary image than the
    /// container does. After an error, the container may only be destroyed.
    fn switch(
        &self,
        container: &ContainerName,
        image: &str,
        form: SnapshotForm,
        user: Option<&str>,
    ) -> impl Future<Output = Result<bool, EngineError>> + Send;

    /// The id of the ordinary image below `image`, if a new container on that can be [switched](Self::switch) to `image`.
    fn base_for_switch(&self, image: &str) -> impl Future<Output = Result<Option<String>, EngineError>> + Send;

    /// Needs a supervisor. Checks that a container is still running. Call this only for a container that has not been
    /// used since its reset.
    fn ping(&self, container: &ContainerName) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Needs a supervisor. Changes the limits of a clean container, if they differ. Also fails if one of the
    /// container's layers has been deleted. That check is here because every reuse of a container begins with this
    /// call.
    fn set_limits(
        &self,
        container: &ContainerName,
        resources: &Resources,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Returns a layer of the container that has been deleted from the disk without the Engine's knowledge. Commands
    /// keep running in such a container, but that layer's files are missing. Returns `None` if no layer is missing, or
    /// if this process cannot see the layers. Makes no request to the Engine.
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
    /// The container has exactly the files of a new one.
    Ready,
    /// The reset could not restore the container's files, so the container cannot be reused.
    Unfit {
        /// The category of the failure. The next sibling step reports it as its reason for needing a new container.
        why: ContainerUse,
        /// A human-readable reason.
        because: String,
    },
}
