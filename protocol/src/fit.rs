//! Whether a step may run in a container that was made for another one. The coordinator plans commits by this, and the
//! worker decides by it.

use serde::{Deserialize, Serialize};

use crate::features::Shape;
use crate::job::{Network, StepSpec};

/// What a container is made with for life. Its limits are not among these: they change with each step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MadeWith {
    /// Whose steps run in it.
    pub tenant: String,
    /// Its network.
    pub network: Network,
    /// Its mounts and ulimits.
    #[serde(default, skip_serializing_if = "Shape::is_empty")]
    pub shape: Shape,
}

impl MadeWith {
    /// That of a new container for a tenant's step.
    pub fn of(tenant: &str, step: &StepSpec) -> Self {
        Self { tenant: tenant.to_owned(), network: step.network, shape: step.features.shape.clone() }
    }

    /// Why a tenant's step cannot run in the container, although that has its parent's files. For the step's log.
    pub fn misfit(&self, tenant: &str, step: &StepSpec) -> Option<&'static str> {
        let misfits = [
            (step.features.fresh, "the step has `fresh: true`"),
            (self.tenant != tenant, "it belongs to another tenant"),
            (self.network != step.network, "it has another network"),
            (step.features.shape.gpus > 0, "devices are given only to a new container"),
            (self.shape.sudo != step.features.shape.sudo, "only one of the two has `sudo`"),
            (self.shape != step.features.shape, "it has other `caches`, `shm`, `tmpfs` or `ulimits`"),
            (!step.features.shares_containers(), "it does not know the step's services"),
            (step.features.entrypoint, "only an image or a snapshot says what the entrypoint is"),
        ];
        misfits.into_iter().find_map(|(is_so, because)| is_so.then_some(because))
    }
}
