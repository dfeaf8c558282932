//! The features that a step has in addition to its command, one module for each feature. A job carries them in its
//! field `extras`.
//!
//! A worker would ignore a feature that it does not know, so each feature [needs](Features::needs) a capability (P28).

mod builds;
mod caches;
mod datasets;
mod egress;
mod outputs;
mod privileges;
mod push;
mod reports;
mod rows;
mod sandboxes;
mod secrets;
mod services;
mod shape;
mod sources;
mod split;
mod values;

use std::ops::Not;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::builds::{Build, ImageContents};
pub use self::caches::CacheDir;
pub use self::datasets::{DatasetMount, DatasetSource, DatasetVersion, ScanResult};
pub use self::egress::{Egress, HostPattern, normal_host};
pub use self::outputs::{Input, OutputFiles, Outputs, SERVICE_LOGS_DIR};
pub use self::privileges::LinuxCapabilities;
pub use self::push::ImagePush;
pub use self::reports::{TestCase, TestCounts, TestReport, TestState};
pub use self::rows::{
    REPEAT_VARIABLE, ROW_BYTES_MAX, ROW_KEY_VARIABLE, ROW_VARIABLE, Row, RowFault, StartControl, StepCopies,
    UNSCORED_VALUE,
};
pub use self::sandboxes::{KeptFiles, Member, ReadOnlyRoot, Sandbox, VolumeMount};
pub use self::secrets::{SecretOrigin, SecretUse};
pub use self::services::{Probe, Service};
pub use self::shape::Shape;
pub use self::sources::{EarlierUpdate, TrackedSources};
pub use self::split::Split;
pub use self::values::{SUMMARY_BYTES_MAX, SUMMARY_VARIABLE, VALUES_BYTES_MAX, VALUES_VARIABLE};
use crate::capabilities::{Capabilities, Capability};
use crate::pull::PullPolicy;

/// The features that a step has in addition to its command.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "Extras", default)] // its released name in the OpenAPI document, and so in generated clients
#[expect(clippy::struct_excessive_bools, reason = "independent keys of a step")]
pub struct Features {
    /// Patterns of the step's output files, relative to its working directory or absolute.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outputs: Vec<String>,
    /// Patterns of the step's JUnit reports, like those of `outputs`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub junit: Vec<String>,
    /// Set if the step runs a share of a list of tests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub split: Option<Box<Split>>,
    /// Whether the values that the step writes to `$LONGSHORE_OUTPUT` are read.
    #[serde(skip_serializing_if = "Not::not")]
    pub values: bool,
    /// Whether the text of the step's command mentions [`SUMMARY_VARIABLE`]. Without a supervisor, only such a step
    /// gets a summary file. With a supervisor, every step gets one.
    #[serde(skip_serializing_if = "Not::not")]
    pub summary: bool,
    /// Outputs of other steps, put into this step's container after the sources. The coordinator sets this field.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<Input>,
    /// The paths at which the parent had a cache or a tmpfs mounted, but this step does not. The coordinator sets this
    /// field.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unmounted: Vec<String>,
    /// The names of the step's secrets. The values come in [`Control::Secrets`](crate::control::Control::Secrets).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<SecretUse>,
    /// Containers that run beside the step.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<Service>,
    /// How the step's image is built, if it is not pulled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub build: Option<Box<Build>>,
    /// Set if the step pushes an image instead of running a command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub push: Option<Box<ImagePush>>,
    /// Whether the command is passed to the image's entrypoint. An empty command then means the image's own command.
    #[serde(skip_serializing_if = "Not::not")]
    pub entrypoint: bool,
    /// The container settings that are fixed at creation, such as mounts and ulimits.
    #[serde(skip_serializing_if = "Shape::is_empty")]
    pub shape: Shape,
    /// Whether the step gets a new container even if a container with the same files is available.
    #[serde(skip_serializing_if = "Not::not")]
    pub fresh: bool,
    /// When the step's images are pulled, including those of its services and the bases of its builds. `None`: the
    /// worker's default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pull: Option<PullPolicy>,
    /// What the step may reach through its worker's proxy. Its container then has no network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub egress: Option<Egress>,
    /// How much the step's command may write, caches included. `None`: the worker's default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_bytes: Option<u64>,
    /// The resources that the step originally requested. The worker sets this field only if applying its default limits
    /// changed the step's size, and only in its own copy of the step.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub own_size: Option<Box<crate::capacity::Size>>,
    /// The data set row that this job processes. The coordinator sets this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub row: Option<Box<Row>>,
    /// Set if the step is a sandbox.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub sandbox: Option<Box<Sandbox>>,
    /// How the sources in cached snapshots are kept up to date. The coordinator sets this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub tracked_sources: Option<Box<TrackedSources>>,
}

impl Features {
    /// What a worker must be able to do for the step.
    pub fn needs(&self) -> Capabilities {
        Capabilities::NONE
            .with_if(!self.is_empty(), Capability::Features)
            .with_if(self.builds().any(|build| !build.from.is_empty()), Capability::ChainedBuilds)
            .with_if(!self.junit.is_empty(), Capability::Reports)
            .with_if(self.secrets.iter().any(|secret| secret.env.is_some()), Capability::RenamedSecrets)
            .with_if(self.fresh, Capability::Fresh)
            .with_if(self.pull.is_some(), Capability::Pull)
            .with_if(self.row.is_some(), Capability::Rows)
            .with_if(self.sandbox.is_some(), Capability::Sandboxes)
            .with_if(self.egress.is_some() || self.disk_bytes.is_some() || self.shape.sudo, Capability::Guards)
            .with_if(self.has_docker(), Capability::Docker)
            .with_if(self.push.is_some(), Capability::Push)
            .with_if(self.split.is_some(), Capability::Split)
            .with_if(!self.members().is_empty(), Capability::EquippedSandboxes)
            .with_if(self.members().iter().any(Member::is_confined), Capability::Confinement)
            .with_if(self.uses_worker_login() || !self.shape.datasets.is_empty(), Capability::Confinement)
    }

    /// Whether the step pushes with its worker's own login at the registry.
    pub fn uses_worker_login(&self) -> bool {
        self.secrets.iter().any(|secret| secret.origin == SecretOrigin::WorkerLogin)
    }

    /// Whether the step has its own Docker Engine.
    pub fn has_docker(&self) -> bool {
        self.services.iter().any(|service| service.docker)
    }

    /// Whether this is a sandbox that starts from a snapshot, and `image` is the built image below that.
    pub fn continues_build(&self, image: &str) -> bool {
        image.starts_with(Build::REPOSITORY) && self.sandbox.as_ref().is_some_and(|sandbox| sandbox.files.is_some())
    }

    /// See [`Sandbox::members`].
    pub fn members(&self) -> &[Member] {
        self.sandbox.as_ref().map_or(&[], |sandbox| &sandbox.members)
    }

    /// The mounts of all of a sandbox's containers.
    pub fn volume_mounts(&self) -> impl Iterator<Item = &VolumeMount> {
        self.members().iter().flat_map(|member| &member.mounts)
    }

    /// The services that share the step's loopback.
    pub fn sidecars(&self) -> impl Iterator<Item = &Service> {
        self.services.iter().filter(|service| self.sandbox.is_none() || service.docker)
    }

    /// Whether the step uses none of the optional features.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The images that the step and its services build.
    pub fn builds(&self) -> impl Iterator<Item = &Build> {
        self.build.iter().chain(self.services.iter().flat_map(|service| &service.build)).map(|build| &**build)
    }

    /// The names of the images that affect the step's result, apart from the image that it starts from: the images of
    /// its services, and the base images of its builds.
    pub fn other_images(&self) -> impl Iterator<Item = &String> {
        let pulled = self.services.iter().filter(|service| service.build.is_none()).map(|service| &service.image);
        pulled.chain(self.builds().flat_map(|build| &build.bases))
    }

    /// Like [`builds`](Self::builds), but mutable.
    pub fn builds_mut(&mut self) -> impl Iterator<Item = &mut Build> {
        let of_services = self.services.iter_mut().flat_map(|service| &mut service.build);
        self.build.iter_mut().chain(of_services).map(|build| &mut **build)
    }

    /// Whether the step can run in a container that was made for another step, and vice versa. Services and GPUs rule
    /// this out: service names are written to the container's `/etc/hosts`, and a container keeps its devices for life.
    /// So does a data set without a pinned version. A sandbox never shares its container, and a push has none.
    pub fn shares_containers(&self) -> bool {
        self.services.is_empty()
            && self.shape.gpus == 0
            && !self.shape.has_unpinned_dataset()
            && self.sandbox.is_none()
            && self.push.is_none()
    }
}
