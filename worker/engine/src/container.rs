//! Containers, and the commands that run in them.

use std::fmt;
use std::time::Duration;

use longshore_protocol::features::Shape;
use longshore_protocol::job::{Network, Resources};
use longshore_protocol::output::Offsets;
use longshore_protocol::{Fence, WorkerId};
use longshore_supervisor::wire::{CacheMount, ROW_PATH, SUMMARY_PATH, Secret, VALUES_PATH};

use super::error::EngineError;
use super::running::Running;
use crate::clock::BootTime;

/// The containers of steps, from their creation to their removal.
pub trait Containers {
    /// Creates a container, ready to start a command. After an error there is no container of that name, except with
    /// [`EngineError::Exists`]: then there was one already, so the fence was used twice. An image that has lost a layer is
    /// [`EngineError::NoImage`].
    fn create(&self, spec: &ContainerSpec) -> impl Future<Output = Result<Created, EngineError>> + Send;

    /// Supervised, P10: takes over a container of an earlier incarnation of the worker. `have` is how much of the output
    /// is on the worker's disk; the rest is sent (again). After an error the container is of no use.
    /// [`EngineError::Gone`]: it does not exist, or does not run any more.
    fn adopt(
        &self,
        container: &ContainerName,
        have: Offsets,
    ) -> impl Future<Output = Result<Adopted, EngineError>> + Send;

    /// Removes a container with its services and its anonymous volumes, running or not. `Ok` also if it is not here.
    fn destroy(&self, container: &ContainerName) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// All containers that were created for attempts, of every worker; [`ContainerName::owner`] says whose they are.
    /// What [`begin`](crate::Host::begin) keeps for a worker is not among them. One of which only services are left is.
    fn containers(&self) -> impl Future<Output = Result<Vec<ContainerName>, EngineError>> + Send;
}

/// A fence as a container's name: `longshore.<owner>.<execution>.<attempt>`. The name carries the identity, because an
/// image that is committed from the container would inherit its labels.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ContainerName(String);

impl ContainerName {
    /// The container of one attempt.
    pub fn of(fence: &Fence) -> Self {
        Self(format!("longshore.{}.{}.{}", fence.owner, fence.execution.to_hex(), fence.attempt))
    }

    /// Reads a name that an Engine listed, with or without the leading `/`. `None`: the container is of somebody else.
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

    /// The name of one of its services.
    pub fn service(&self, service: &str) -> String {
        format!("{self}.{service}")
    }

    /// Reads the name of a service, and returns the container to which it belongs.
    pub fn of_service(name: &str) -> Option<Self> {
        let (end, _) = name.match_indices('.').nth(3)?;
        Self::parse(&name[..end])
    }

    /// The worker that created it.
    pub fn owner(&self) -> WorkerId {
        let owner = self.0.split('.').nth(1).unwrap_or_default();
        owner.parse().expect("INVARIANT: both constructors check the owner")
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ContainerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A container to be created.
#[derive(Clone, Debug, PartialEq)]
pub struct ContainerSpec {
    /// Names the first attempt that runs in it. Later ones do not change the name.
    pub name: ContainerName,
    /// An image's id, or a snapshot's reference. It must be here.
    pub image: String,
    /// The first command.
    pub command: CommandSpec,
    /// Limits; `None` is no limit.
    pub resources: Resources,
    /// What it can reach.
    pub network: Network,
    /// The tenant of the run: tenants never share a network namespace, not even one after the other.
    pub tenant: String,
    /// Its caches, which are those of the tenant, and its other settings that cannot be changed later.
    pub shape: Shape,
    /// The names of its services, which resolve to `127.0.0.1`. A container that has some has a network of its own.
    pub hosts: Vec<String>,
}

/// A command to be started.
#[derive(Clone, Debug, PartialEq)]
pub struct CommandSpec {
    /// Its attempt, which [`Adopted::Command`] reports again.
    pub attempt: String,
    /// The program and its arguments. They replace the image's ENTRYPOINT and CMD.
    pub argv: Vec<String>,
    /// Added to the image's environment.
    pub env: Vec<(String, String)>,
    /// `None`: the image's.
    pub workdir: Option<String>,
    /// `None`: the image's.
    pub user: Option<String>,
    /// P17: the longest that it may run, whatever happens to the worker.
    pub limit: Duration,
    /// P18: set for exclusive steps. It needs a supervisor: nobody else could end the command in time.
    pub lease: Option<CommandLease>,
    /// Its secrets, the files that it appends to, and its locks.
    pub provided: Provided,
}

/// What a command gets for as long as it runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent parts")]
pub struct Provided {
    /// Supervised: variables and files. They are masked in its output, and neither the Engine nor a snapshot has them.
    pub secrets: Vec<Secret>,
    /// Whether it finds [`StepFile::Values`] empty. Everybody may write it.
    pub values: bool,
    /// Likewise [`StepFile::Summary`].
    pub summary: bool,
    /// What it finds at [`row_path`](Self::row_path). Everybody may read it.
    pub row: Option<String>,
    /// The container's caches, which are locked meanwhile. An exclusive one needs a supervisor.
    pub caches: Vec<CacheMount>,
    /// Supervised: mount points of its parent, which the Engine made for root. Each goes to the owner of the directory
    /// above it.
    pub unmounted: Vec<String>,
    /// Names that [`parse_devices`](crate::parse_devices) has accepted. Only a container's first command can have any,
    /// and the container keeps them.
    pub devices: Vec<String>,
    /// Supervised: it is killed when it has written more, caches included.
    pub disk_bytes: Option<u64>,
    /// Supervised: whether it finds a proxy at [`PROXY_PORT`](crate::PROXY_PORT) of its loopback, whose connections
    /// [arrive](super::Commands::connections) at the worker.
    pub proxy: bool,
    /// Supervised: whether no program is started, and the supervisor takes [calls](super::Sandboxes::calls) instead. Its
    /// container has a network of its own.
    pub sandbox: bool,
}

/// A file to which a command appends, and which the worker reads afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepFile {
    /// `$LONGSHORE_OUTPUT`
    Values,
    /// `$LONGSHORE_SUMMARY`
    Summary,
}

impl StepFile {
    /// The Engine cannot reach a container's `/dev`, so without a supervisor it is among the container's files.
    pub fn path(self, is_supervised: bool) -> &'static str {
        match (self, is_supervised) {
            (Self::Values, true) => VALUES_PATH,
            (Self::Values, false) => "/.longshore-values",
            (Self::Summary, true) => SUMMARY_PATH,
            (Self::Summary, false) => "/.longshore-summary",
        }
    }
}

impl Provided {
    /// `$LONGSHORE_ROW`. Without a supervisor it is among the container's files, like a [`StepFile`].
    pub fn row_path(is_supervised: bool) -> &'static str {
        if is_supervised { ROW_PATH } else { "/.longshore-row" }
    }

    /// The files that the command gets.
    pub fn files(&self) -> impl Iterator<Item = StepFile> + use<> {
        [self.values.then_some(StepFile::Values), self.summary.then_some(StepFile::Summary)].into_iter().flatten()
    }

    /// Refuses what only a supervisor can provide.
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

/// Until when an exclusive command may run unless that is [extended](super::Commands::extend), whatever happens to the
/// worker. After [`term_at`](Self::term_at) it does not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandLease {
    /// When KILL is sent.
    pub dead_by: BootTime,
    /// How long before that TERM is sent.
    pub grace: Duration,
}

impl CommandLease {
    /// When TERM is sent.
    pub fn term_at(&self) -> BootTime {
        self.dead_by.before(self.grace)
    }
}

/// A container that was created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Created {
    /// The VOLUMEs that its image declares. Files in them are never handed to another step.
    pub volumes: Vec<String>,
}

/// What an adopted container was doing.
#[derive(Debug)]
pub enum Adopted {
    /// No command was started in it since it was created or cleaned.
    Idle,
    /// A command runs, or has ended and the worker has not noted it.
    Command {
        /// Its [`CommandSpec::attempt`].
        attempt: String,
        /// How long ago it started.
        ran: Duration,
        /// As if it had just been started, but its output begins where the caller asked.
        running: Running,
    },
}
