//! Decides whether a step may run in a container that was created for another step. The coordinator uses this to plan
//! commits, and the worker to decide whether to reuse a container.

use serde::{Deserialize, Serialize};

use crate::features::Shape;
use crate::job::{Network, StepSpec};

/// The settings that are fixed for a container's lifetime. Resource limits are not among them, because they change with
/// each step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MadeWith {
    /// The tenant whose steps run in the container.
    pub tenant: String,
    /// The container's network.
    pub network: Network,
    /// The container's mounts and ulimits.
    #[serde(default, skip_serializing_if = "Shape::is_empty")]
    pub shape: Shape,
}

impl MadeWith {
    /// The settings of a new container for a tenant's step.
    pub fn of(tenant: &str, step: &StepSpec) -> Self {
        Self { tenant: tenant.to_owned(), network: step.network, shape: step.features.shape.clone() }
    }

    /// Returns the reason why `step` cannot reuse this container, or `None` if it can. The container is assumed to have
    /// the files of the step's parent. The reason is written to the step's log.
    pub fn misfit(&self, tenant: &str, step: &StepSpec) -> Option<&'static str> {
        let misfits = [
            (step.features.push.is_some(), "only a snapshot can be pushed"),
            (step.features.fresh, "the step has `fresh: true`"),
            (self.tenant != tenant, "it belongs to another tenant"),
            (self.network != step.network, "it has another network"),
            (step.features.shape.gpus > 0, "devices are given only to a new container"),
            (self.shape.sudo != step.features.shape.sudo, "only one of the two has `sudo`"),
            (
                self.shape.datasets != step.features.shape.datasets || self.shape.has_unpinned_dataset(),
                "its `datasets` may be other files",
            ),
            (self.shape != step.features.shape, "it has other `caches`, `shm`, `tmpfs` or `ulimits`"),
            (!step.features.shares_containers(), "it does not know the step's services"),
            (step.features.entrypoint, "the entrypoint can only be read from an image or a snapshot"),
        ];
        misfits.into_iter().find_map(|(is_so, because)| is_so.then_some(because))
    }
}
