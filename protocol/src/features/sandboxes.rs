//! A sandbox is a step without a command of its own. A program starts commands in it for as long as the sandbox lives
//! (P34).

use std::net::{IpAddr, Ipv4Addr};
use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

use crate::event::AttemptId;
use crate::hashes::{Blob, ImageHash};
use crate::ids::EngineId;
use crate::snapshot::SnapshotId;

/// The settings that make a step a sandbox. Only the coordinator submits such steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sandbox {
    /// The memory that is reserved for the sandbox on its host: its limit, or less if the operator overcommits.
    pub reserved_bytes: u64,
    /// The snapshot that the sandbox starts from instead of its image. The snapshot is layered on top of that image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<KeptFiles>,
    /// The sandbox's main container, followed by the services that have their own address. Empty for a sandbox that
    /// a worker of 0.3.0 can serve.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<Member>,
    /// How many spare containers the worker may keep for later sandboxes like this one. Stored since format 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spares: Option<NonZeroU32>,
}

impl Sandbox {
    /// The label that marks a run as a template's build. Its value is the template's name.
    pub const TEMPLATE_LABEL: &str = "longshore.template";
}

/// How one container of a sandbox is connected with the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    /// The service's name.
    pub name: String,
    /// The container's own host name.
    pub hostname: String,
    /// Containers whose addresses agree in the first three bytes are in one network.
    pub addresses: Vec<Ipv4Addr>,
    /// The entries of `/etc/hosts`.
    pub hosts: Vec<(String, IpAddr)>,
    /// Whether the container reaches nothing outside the sandbox, whatever the sandbox's rules allow.
    pub is_offline: bool,
    /// The sandbox's volumes that the container has.
    pub mounts: Vec<VolumeMount>,
    /// A shared volume gets the files of the image of the lowest rank that has any.
    pub rank: usize,
    /// The processor that the host must have, as Docker names it.
    pub architecture: Option<String>,
    /// The [granted](super::LinuxCapabilities::GRANTED) capabilities that the container's processes go without. Stored
    /// since format 13.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dropped_capabilities: Vec<String>,
    /// Set if only the container's mounts can be written. Stored since format 13.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_only: Option<ReadOnlyRoot>,
}

impl Member {
    /// Whether the container has a restriction that a worker before 0.5.0 would ignore.
    pub fn is_confined(&self) -> bool {
        !self.dropped_capabilities.is_empty() || self.read_only.is_some()
    }
}

/// The settings of a container whose root file system is read-only.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReadOnlyRoot {
    /// The working directory, unless it is the image's. The Engine must create it, because the supervisor cannot.
    pub workdir: Option<String>,
}

/// A volume that lives as long as its sandbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeMount {
    /// Mounts with the same number share their files.
    pub volume: usize,
    /// The path in the container.
    pub path: String,
    /// Whether this container cannot change the files.
    pub is_read_only: bool,
    /// A tar with the volume's first content. Without one it gets the image's files at `path`.
    pub files: Option<Blob>,
    /// The only entry of `files`, if that file is mounted instead of a directory.
    pub file: Option<String>,
}

/// A snapshot that has outlived the run which made it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptFiles {
    /// The snapshot's name.
    pub snapshot: SnapshotId,
    /// The attempt whose files the snapshot has.
    pub made_by: AttemptId,
    /// The Docker Engine that had the snapshot first.
    pub engine: EngineId,
    /// The snapshot's base image, if known.
    pub image: Option<ImageHash>,
    /// The size of the snapshot's layers above its base image.
    pub bytes: u64,
}
