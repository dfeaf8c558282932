//! Lets one container run the commands of several steps.

use longshore_protocol::job::Resources;
use longshore_protocol::reuse::ContainerUse;

use crate::{ContainerName, EngineError};

/// Makes a container fit for another command. Only supervised containers run more than one.
pub trait Reuse {
    /// Supervised: removes all that a command left behind, except its files (`docs/containers.md`), so that another one
    /// may run in the container. After an error, or [`Cleaned::Unfit`], none may.
    fn clean(&self, container: &ContainerName) -> impl Future<Output = Result<Cleaned, EngineError>> + Send;

    /// Supervised: notes the files of a new or clean container, before anything is injected. Says why, if
    /// [`reset`](Self::reset) cannot return to them. A command may start in either case. Adoption loses the baseline.
    fn set_baseline(
        &self,
        container: &ContainerName,
    ) -> impl Future<Output = Result<Result<(), ContainerUse>, EngineError>> + Send;

    /// A sibling has missed the container of an earlier one. An Engine that must start something for
    /// [`set_baseline`](Self::set_baseline) may refuse until this is called, so that short runs do not pay for it.
    fn expect_resets(&self);

    /// Supervised: [`clean`](Self::clean)s a container, and undoes what was done to its files since its baseline. After
    /// an error, or [`Reset::Unfit`], it may only be destroyed.
    fn reset(&self, container: &ContainerName) -> impl Future<Output = Result<Reset, EngineError>> + Send;

    /// Supervised: checks that a container still runs. Only for one that was not used since its reset.
    fn ping(&self, container: &ContainerName) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Supervised: changes the limits of a clean container, if they differ. Every reuse begins with this, so it also
    /// refuses a container that is seen to have lost a layer.
    fn set_limits(
        &self,
        container: &ContainerName,
        resources: &Resources,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Says which layer of a container was deleted behind the Engine's back: its commands run on without those files.
    /// `None` also if this process cannot see the layers. Does not call the Engine.
    fn lost_layer(&self, container: &ContainerName) -> impl Future<Output = Option<String>> + Send;
}

/// The state of a container after [`Reuse::clean`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cleaned {
    /// Another command may run in it.
    Ready,
    /// It may still be committed, but no other command may run in it.
    Unfit {
        /// For people.
        because: String,
    },
}

/// The state of a container after [`Reuse::reset`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reset {
    /// It has exactly the baseline's files.
    Ready {
        /// Whether its snapshots are those of a new container. A commit writes the files that were put back, and keeps
        /// neither fractions of seconds nor most extended attributes.
        commits_exactly: bool,
        /// Whether a directory of the image was put back. Unlike in a new container, such a directory can be renamed.
        recreated_directory: bool,
    },
    /// It has other files.
    Unfit {
        /// What the next sibling reports.
        why: ContainerUse,
        /// For people.
        because: String,
    },
}
