//! Which of the containers that bear this worker's name are in use. The sweep removes the others.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use longshore_engine::ContainerName;

/// The names of the containers in use.
#[derive(Default)]
pub(crate) struct ContainersInUse(
    /// INVARIANT: contains a container from before it is created until its removal begins.
    Mutex<BTreeSet<ContainerName>>,
);

impl ContainersInUse {
    pub(crate) fn add(&self, container: &ContainerName) {
        self.lock().insert(container.clone());
    }

    pub(crate) fn remove(&self, container: &ContainerName) {
        self.lock().remove(container);
    }

    pub(crate) fn has(&self, container: &ContainerName) -> bool {
        self.lock().contains(container)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<ContainerName>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
