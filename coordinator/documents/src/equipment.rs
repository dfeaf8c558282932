//! What a sandbox has beyond an image and a size.

use std::collections::BTreeMap;

use longshore_pipeline::compose::Startup;
use longshore_protocol::PoolName;
use longshore_protocol::features::{Build, Member, Service, Shape};
use serde::{Deserialize, Serialize};

/// The features of a sandbox that E2B does not know. Most are passed to its step as they are.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Equipment {
    /// Replaces the operator's pool for sandboxes.
    pub pool: Option<PoolName>,
    /// The main container's caches, GPUs and other settings. Its `sudo` follows from the policy.
    pub shape: Shape,
    /// Whether the main container goes without `sudo`, even where the policy allows that.
    pub forbids_sudo: bool,
    /// Whether the main container's memory is only reserved, and its limit is the pool's maximum.
    pub grows: bool,
    /// The main container's limit on processes.
    pub pids: Option<u32>,
    /// How the main container's image is built.
    pub build: Option<Box<Build>>,
    /// The other containers, including a Docker Engine.
    pub services: Vec<Service>,
    /// The main container, and all services but a Docker Engine.
    pub members: Vec<Member>,
    /// INVARIANT: one for each member. The main container's settings are not here, but in the sandbox's record.
    pub startups: Vec<Startup>,
    /// Whether other sandboxes hold their memory until this one is done. It then goes first and reserves none, because
    /// on a full fleet they would wait for each other.
    pub is_helper: bool,
    /// More labels for the sandbox's run. Only an [internal](Self::is_internal) sandbox has any.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
}

impl Equipment {
    /// Whether nothing is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether the coordinator drives the sandbox itself. Its tenant pays for it, but can neither list nor enter it.
    pub fn is_internal(&self) -> bool {
        !self.labels.is_empty()
    }

    /// Whether a snapshot of the main container has all of the sandbox's files.
    pub fn fits_a_snapshot(&self) -> bool {
        self.services.is_empty() && self.members.iter().all(|member| member.mounts.is_empty())
    }

    /// Whether anything might have to be started in the containers.
    pub fn may_have_programs(&self) -> bool {
        self.startups.iter().any(|it| it.program.entrypoint != Some(Vec::new()) || it.program.command.is_some())
    }

    /// Whether the compose file denies every container the network.
    pub fn is_offline(&self) -> bool {
        !self.members.is_empty() && self.members.iter().all(|member| member.is_offline)
    }

    /// The service with this name.
    pub fn service(&self, name: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.name == name)
    }
}
