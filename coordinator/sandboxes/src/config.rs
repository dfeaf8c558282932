//! What the operator says about sandboxes.

use longshore_protocol::PoolName;

/// How a coordinator serves sandboxes.
#[derive(Clone, Debug)]
pub struct SandboxConfig {
    /// The image of the template `base`.
    pub image: String,
    /// The workers that run sandboxes and build their templates.
    pub pool: PoolName,
    /// The limit of a sandbox whose template has none.
    pub memory_bytes: u64,
    /// A sandbox counts for its limit divided by this.
    pub overcommit: u32,
    /// How many containers are started in advance for each template that is in use.
    pub spares: u32,
    /// With this, `service.DOMAIN` and `PORT-ID.DOMAIN` are served too.
    pub domain: Option<String>,
}
