//! The operator's settings for sandboxes.

use longshore_protocol::PoolName;

/// How a coordinator serves sandboxes.
#[derive(Clone, Debug)]
pub struct SandboxConfig {
    /// The image of the template `base`.
    pub image: String,
    /// The workers that run sandboxes and build their templates.
    pub pool: PoolName,
    /// The memory limit of a sandbox whose template sets none.
    pub memory_bytes: u64,
    /// The scheduler reserves a sandbox's memory limit divided by this factor.
    pub overcommit: u32,
    /// The most containers that a worker starts in advance for the sandboxes of one image.
    pub spares: u32,
    /// How many of its client's commands a sandbox's log records.
    pub history: u32,
    /// If set, the host names `api.DOMAIN` and `PORT-ID.DOMAIN` are served too.
    pub domain: Option<String>,
}
