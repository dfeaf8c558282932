//! Lets one container run the commands of several steps.

use longshore_protocol::job::Resources;

use crate::{ContainerName, EngineError};

/// Makes a container fit for another command. Only supervised containers run more than one.
pub trait Reuse {
    /// Supervised: removes all that a command left behind, except its files (`docs/containers.md`), so that another one
    /// may run in the container. After an error, or [`Cleaned::Unfit`], none may.
    fn clean(&self, container: &ContainerName) -> impl Future<Output = Result<Cleaned, EngineError>> + Send;

    /// Supervised: notes the files of a new or clean container, before anything is injected. Returns whether
    /// [`reset`](Self::reset) can return to them. A command may start in either case. Adoption loses the baseline.
    fn set_baseline(&self, container: &ContainerName) -> impl Future<Output = Result<bool, EngineError>> + Send;

    /// Supervised: [`clean`](Self::clean)s a container and removes the files that were added since its baseline.
    /// [`Cleaned::Ready`]: it has exactly the baseline's files. Otherwise, as after any other change of files, it may only
    /// be destroyed.
    fn reset(&self, container: &ContainerName) -> impl Future<Output = Result<Cleaned, EngineError>> + Send;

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
