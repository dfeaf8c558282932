//! The Engine's interface for creating and removing containers, and the types that describe a container and its
//! commands.

use std::time::Duration;

use longshore_protocol::features::{Member, Shape};
use longshore_protocol::job::{Network, Resources};
use longshore_protocol::output::Offsets;
use longshore_protocol::reuse::ContainerUse;
use longshore_protocol::{Fence, WorkerId};
use longshore_supervisor::wire::{CHECKSUM_PATH, CacheMount, ROW_PATH, SUMMARY_PATH, Secret, VALUES_PATH};

use super::error::EngineError;
use super::running::Running;
use crate::clock::BootTime;

/// The containers of steps, from their creation to their removal.
pub trait Containers {
    /// Creates a container, ready to start a command. After an error there is no container of that name, except with
    /// [`EngineError::Exists`]. That error means that a container was already created for this attempt. If the image
    /// has lost a layer, the error is [`EngineError::NoImage`].
    fn create(&self, spec: &ContainerSpec) -> impl Future<Output = Result<Created, EngineError>> + Send;

    /// Needs a supervisor. P10: takes over a container that this worker created before it restarted. `have` is how much
    /// output the worker already has on disk, and the supervisor sends the rest. After an error the container is
    /// unusable. [`EngineError::Gone`] means that the container does not exist or is no longer running.
    fn adopt(
        &self,
        container: &ContainerName,
        have: Offsets,
    ) -> impl Future<Output = Result<Adopted, EngineError>> + Send;

    /// Removes a container with its services and its anonymous volumes, running or not. Also returns `Ok` if the
    /// container does not exist.
    fn destroy(&self, container: &ContainerName) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Lists all containers that any worker has created for attempts. [`ContainerName::owner`] identifies the worker.
    /// The list omits the helper containers that [`begin`](crate::Host::begin) sets up. A container that has been
    /// removed is still listed while its services or volumes exist.
    fn containers(&self) -> impl Future<Output = Result<Vec<ContainerName>, EngineError>> + Send;
}

/// A container's name, which identifies the worker and the attempt: `longshore.<owner>.<execution>.<attempt>`. The
/// identity is stored in the name rather than in labels, because an image that is committed from the container would
/// inherit its labels.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, derive_more::Display)]
pub struct ContainerName(String);

impl ContainerName {
    /// The name of the container for an attempt.
    pub fn of(fence: &Fence) -> Self {
        Self(format!("longshore.{}.{}.{}", fence.owner, fence.execution.to_hex(), fence.attempt))
    }

    /// Reads a name that an Engine listed, with or without the leading `/`. Returns `None` if the container is not one
    /// of Longshore's.
    pub fn parse(name: &str) -> Option<Self> {
        let name = name.strip_prefix('/').unwrap_or(name);
        let mut parts = name.strip_prefix("longshore.")?.split('.');
        let owner = parts.next()?;
        let execution = parts.next()?;
        let attempt = parts.next()?;
        let is_fence = owner.parse::<WorkerId>().is_ok()
            && execution.len() == 32
            && execution.bytes().all(|b| b.is_ascii_hexdigit())
            && attempt.parse::<u32>().is_ok()
            && parts.next().is_none();
        is_fence.then(|| Self(name.to_owned()))
    }

    /// The container name of one of this container's services.
    pub fn service(&self, service: &str) -> String {
        format!("{self}.{service}")
    }

    /// The container of a sandbox's service. It has a supervisor, and is removed with the sandbox's main container.
    #[must_use]
    pub fn member(&self, service: &str) -> Self {
        Self(self.service(service))
    }

    /// Parses the name of a service container, and returns the name of the step's container that the service belongs
    /// to.
    pub fn of_service(name: &str) -> Option<Self> {
        let (end, _) = name.match_indices('.').nth(3)?;
        Self::parse(&name[..end])
    }

    /// The worker that created the container.
    pub fn owner(&self) -> WorkerId {
        let owner = self.0.split('.').nth(1).unwrap_or_default();
        owner.parse().expect("INVARIANT: both constructors check the owner")
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A container to be created.
#[derive(Clone, Debug, PartialEq)]
pub struct ContainerSpec {
    /// The container's name, which comes from the first attempt that runs in it. Later attempts do not change the name.
    pub name: ContainerName,
    /// An image's id or a snapshot's reference. The Engine must already have the image.
    pub image: String,
    /// The first command that will run in the container.
    pub command: CommandSpec,
    /// The container's resource limits. A value of `None` means no limit.
    pub resources: Resources,
    /// The container's network access.
    pub network: Network,
    /// The tenant of the run: tenants never share a network namespace, not even one after the other.
    pub tenant: String,
    /// The settings that cannot be changed after the container is created. They include its cache mounts, which are
    /// separate for each tenant.
    pub shape: Shape,
    /// The names of the container's services, which resolve to `127.0.0.1`. A container with services has its own
    /// network.
    pub hosts: Vec<String>,
    /// Whether the container should get a root of the worker's own, which makes it [resettable](Created::resettable) and
    /// its snapshots fast. Unless it runs rows, its commands can then rename the directories of its image.
    pub wants_root: bool,
}

/// A command to be started.
#[derive(Clone, Debug, PartialEq)]
pub struct CommandSpec {
    /// The attempt that the command belongs to. A restarted worker that takes over the container gets this value back
    /// in [`Adopted::Command`].
    pub attempt: String,
    /// The program and its arguments. They replace the image's ENTRYPOINT and CMD.
    pub argv: Vec<String>,
    /// Added to the image's environment.
    pub env: Vec<(String, String)>,
    /// The command's working directory. `None` means the image's working directory.
    pub workdir: Option<String>,
    /// The user that runs the command. `None` means the image's user.
    pub user: Option<String>,
    /// P17: the command's maximum run time, which applies whatever happens to the worker.
    pub limit: Duration,
    /// P18: the deadline of an exclusive step. A lease requires a supervisor, because nothing else could stop the
    /// command in time.
    pub lease: Option<CommandLease>,
    /// What the command is given while it runs, such as secrets, cache locks, and the files for its output values and
    /// summary.
    pub provided: Provided,
}

/// The resources that a command is given while it runs, such as secrets, caches and devices.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent parts")]
pub struct Provided {
    /// Needs a supervisor. The command's secrets, as environment variables and files. They are masked in the command's
    /// output, and never reach the Engine or a snapshot.
    pub secrets: Vec<Secret>,
    /// Whether the command gets an empty, world-writable [`StepFile::Values`].
    pub values: bool,
    /// Whether the command gets an empty, world-writable [`StepFile::Summary`].
    pub summary: bool,
    /// Needs a supervisor. Whether the command gets an empty [`StepFile::Checksum`].
    pub checksum: bool,
    /// The data set row that the command processes. It is written to a world-readable file at
    /// [`row_path`](Self::row_path).
    pub row: Option<String>,
    /// The container's caches, which are locked while the command runs. An exclusive cache requires a supervisor.
    pub caches: Vec<CacheMount>,
    /// Needs a supervisor. The parent step's mount points, which the Engine created with root as their owner. Each is
    /// given to the owner of the directory that contains it.
    pub unmounted: Vec<String>,
    /// Device names that [`parse_devices`](crate::parse_devices) has accepted. Only a container's first command can ask
    /// for devices, and the container keeps them.
    pub devices: Vec<String>,
    /// Needs a supervisor. The command is killed when it has written more than this many bytes, including writes to
    /// caches.
    pub disk_bytes: Option<u64>,
    /// Needs a supervisor. Whether the command gets a proxy at [`PROXY_PORT`](crate::PROXY_PORT) on its loopback
    /// interface. Connections to the proxy are [forwarded](super::Commands::connections) to the worker.
    pub proxy: bool,
    /// Needs a supervisor. If set, the supervisor starts no program and serves [calls](super::Sandboxes::calls)
    /// instead. A sandbox's container has its own network.
    pub sandbox: bool,
    /// The names and volumes of a sandbox's container. Like `devices`, they are given when the container is created.
    pub member: Option<Box<Member>>,
    /// Whether a Docker Engine will share the container's process table. This too must be known at its creation.
    pub docker: bool,
    /// Whether the caller only wants to know that the command can start. A supervisor kills the program before its first
    /// instruction. Without a supervisor, the program runs until its container is removed.
    pub only_starts: bool,
}

/// A file to which a command appends, and which the worker reads afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepFile {
    /// The file of output values, `$LONGSHORE_OUTPUT`.
    Values,
    /// The step's summary, `$LONGSHORE_SUMMARY`.
    Summary,
    /// The checksum of the tests that a part of a step with `split` has listed. Only a supervisor writes this file.
    Checksum,
}

impl StepFile {
    /// The file's path in the container. The Engine cannot access a container's `/dev`, so without a supervisor the
    /// file is in the container's own file system.
    pub fn path(self, is_supervised: bool) -> &'static str {
        match (self, is_supervised) {
            (Self::Values, true) => VALUES_PATH,
            (Self::Values, false) => "/.longshore-values",
            (Self::Summary, true) => SUMMARY_PATH,
            (Self::Summary, false) => "/.longshore-summary",
            (Self::Checksum, _) => CHECKSUM_PATH,
        }
    }
}

impl Provided {
    /// The value of `$LONGSHORE_ROW`. Without a supervisor, the file is in the container's own file system, like a
    /// [`StepFile`].
    pub fn row_path(is_supervised: bool) -> &'static str {
        if is_supervised { ROW_PATH } else { "/.longshore-row" }
    }

    /// Lists which of the values file and the summary file are created for the command.
    pub fn files(&self) -> impl Iterator<Item = StepFile> + use<> {
        [self.values.then_some(StepFile::Values), self.summary.then_some(StepFile::Summary)].into_iter().flatten()
    }

    /// Returns an error if the command needs something that only a supervisor can provide.
    pub fn check_direct(&self) -> Result<(), EngineError> {
        let has_guards = self.proxy || self.disk_bytes.is_some() || self.sandbox;
        if self.secrets.is_empty() && self.caches.iter().all(|cache| !cache.exclusive) && !has_guards {
            return Ok(());
        }
        Err(EngineError::CannotStart {
            reason: "sandboxes, secrets, exclusive caches, a proxy and a limit on the disk need a supervisor"
                .to_owned(),
            exit: None,
        })
    }
}

/// The deadline of an exclusive command. It applies whatever happens to the worker, unless the lease is
/// [extended](super::Commands::extend). The command is not started after [`term_at`](Self::term_at).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandLease {
    /// When KILL is sent.
    pub dead_by: BootTime,
    /// How long before KILL the command gets TERM.
    pub grace: Duration,
}

impl CommandLease {
    /// When TERM is sent.
    pub fn term_at(&self) -> BootTime {
        self.dead_by.before(self.grace)
    }
}

/// A container that was created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Created {
    /// Whether the container has a [root of the worker's own](ContainerSpec::wants_root).
    pub has_root: bool,
    /// Whether the container can be [reset](crate::Reuse::reset), or why not.
    pub resettable: Result<(), ContainerUse>,
    /// The VOLUMEs that the container's image declares. Files in them are never handed to another step.
    pub volumes: Vec<String>,
}

/// The state in which a restarted worker finds a container that it takes over.
#[derive(Debug)]
pub enum Adopted {
    /// No command has been started since the container was created or cleaned.
    Idle,
    /// A command is running, or it has ended and the worker has not recorded that yet.
    Command {
        /// The command's [`CommandSpec::attempt`].
        attempt: String,
        /// How long ago the command started.
        ran: Duration,
        /// The command's output and exit status. This behaves like a command that was just started, except that the
        /// output begins at the offsets that the caller asked for.
        running: Running,
    },
}
