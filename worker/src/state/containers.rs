//! Tracks which of this worker's containers are in use. The periodic sweep removes the worker's other containers.

use std::collections::BTreeSet;

use longshore_engine::ContainerName;
use parking_lot::Mutex;

/// The names of the containers in use.
#[derive(Default)]
pub(crate) struct ContainersInUse(
    /// INVARIANT: contains a container from before it is created until its removal begins.
    Mutex<BTreeSet<ContainerName>>,
);

impl ContainersInUse {
    pub(crate) fn add(&self, container: &ContainerName) {
        self.0.lock().insert(container.clone());
    }

    pub(crate) fn remove(&self, container: &ContainerName) {
        self.0.lock().remove(container);
    }

    pub(crate) fn has(&self, container: &ContainerName) -> bool {
        self.0.lock().contains(container)
    }
}
