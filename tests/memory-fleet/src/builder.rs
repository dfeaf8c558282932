//! The settings of a fleet: those of a real one, with shorter times.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use longshore_coordinator::StateLocation;
use longshore_protocol::PoolName;
use longshore_protocol::secret::SecretValue;
use longshore_sandboxes::SandboxConfig;
use longshore_wire::tokens::{Grant, Scope};
use longshore_worker::{BlobSource, Relay};

use crate::{CoordinatorConfig, Fleet, WorkerConfig};

/// The token that has every scope. It sees other tenants if the query has `tenant=*`. The workers use it too.
pub const ADMIN_TOKEN: &str = "admin-token";

/// The image of the sandbox template `base`.
pub const BASE_IMAGE: &str = "base-image";

/// Each fleet has a broker of its own, so all can use the same names for their queues.
const PREFIX: &str = "memory";

/// Frequent ticks speed up everything that waits for the next one.
const TICK: Duration = Duration::from_millis(50);

/// The lease stays as long as a real one, so that a busy machine loses no worker.
const LEASE_TICKS: u32 = 600;

/// Heartbeats tell the coordinator about free slots and snapshots, which tests wait for.
const HEARTBEAT: Duration = Duration::from_millis(200);

/// Enough for the steps that a test runs at once.
const SLOTS: u32 = 8;

type CoordinatorHook = Box<dyn Fn(&mut CoordinatorConfig, &Site) + Send + Sync>;
type WorkerHook = Box<dyn Fn(&mut WorkerConfig, usize) + Send + Sync>;

/// Where a fleet is. Both values are known before the coordinator starts, and survive its restarts.
#[derive(Clone, Debug)]
pub struct Site {
    /// The fleet's temporary directory.
    pub dir: PathBuf,
    /// The coordinator's address.
    pub address: SocketAddr,
}

impl Site {
    /// The coordinator's URL, without a trailing `/`.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The coordinator's SQLite file.
    pub fn database(&self) -> PathBuf {
        self.dir.join("state.db")
    }
}

/// Describes a fleet. The default has one worker, and serves neither sandboxes nor repositories.
#[must_use]
pub struct Builder {
    pub(crate) workers: usize,
    pub(crate) coordinator_hooks: Vec<CoordinatorHook>,
    worker_hooks: Vec<WorkerHook>,
}

impl Fleet {
    /// Begins to describe a fleet.
    pub fn builder() -> Builder {
        Builder { workers: 1, coordinator_hooks: Vec::new(), worker_hooks: Vec::new() }
    }
}

impl Builder {
    /// Sets the number of workers. Their ids are `w0`, `w1` and so on.
    pub fn workers(mut self, count: usize) -> Self {
        self.workers = count;
        self
    }

    /// Changes the coordinator's settings at each of its starts. Hooks run in the order in which they were added.
    pub fn coordinator(mut self, hook: impl Fn(&mut CoordinatorConfig, &Site) + Send + Sync + 'static) -> Self {
        self.coordinator_hooks.push(Box::new(hook));
        self
    }

    /// Changes each worker's settings at each of its starts. The hook also gets the worker's index.
    pub fn worker(mut self, hook: impl Fn(&mut WorkerConfig, usize) + Send + Sync + 'static) -> Self {
        self.worker_hooks.push(Box::new(hook));
        self
    }

    /// Serves sandboxes, with the settings of [`sandbox_config`].
    pub fn sandboxes(self) -> Self {
        self.sandboxes_with(|_| {})
    }

    /// Serves sandboxes, with the settings of [`sandbox_config`] as the hook changes them.
    pub fn sandboxes_with(self, hook: impl Fn(&mut SandboxConfig) + Send + Sync + 'static) -> Self {
        self.coordinator(move |config, _| hook(config.sandboxes.get_or_insert_with(sandbox_config)))
    }

    /// Adds a tenant's token.
    pub fn token(self, token: &str, tenant: &str, scopes: &[Scope]) -> Self {
        let token = token.to_owned();
        let grant = Grant::new(tenant, scopes.iter().copied());
        self.coordinator(move |config, _| config.tokens = config.tokens.clone().with(&token, grant.clone()))
    }

    /// Starts the fleet, and waits until the coordinator leads and knows every worker.
    pub async fn start(self) -> Fleet {
        Fleet::start(self).await
    }

    pub(crate) fn coordinator_config(&self, site: &Site) -> CoordinatorConfig {
        let mut config = CoordinatorConfig::new(PREFIX, StateLocation::Sqlite(site.database()), site.dir.join("blobs"));
        config.listen = Some(site.address);
        config.tick = TICK;
        config.core.lease_ticks = LEASE_TICKS;
        config.core.accept_deadline_ticks = LEASE_TICKS;
        config.core.infra_backoff_ms = 10;
        for hook in &self.coordinator_hooks {
            hook(&mut config, site);
        }
        // The admin token comes last, so that a hook may replace all tokens.
        config.tokens = config.tokens.with_admin(ADMIN_TOKEN);
        config
    }

    pub(crate) fn worker_config(&self, site: &Site, index: usize) -> WorkerConfig {
        let blobs = BlobSource::Http { coordinator: site.url(), token: Some(ADMIN_TOKEN.to_owned()) };
        let mut config = WorkerConfig::new(PREFIX, site.dir.join(format!("worker-{index}")), blobs);
        config.worker_id = Some(format!("w{index}").parse().expect("a valid id"));
        config.slots = SLOTS;
        config.heartbeat = HEARTBEAT;
        config.relay = Some(Relay { url: site.url(), token: Some(SecretValue(ADMIN_TOKEN.to_owned())) });
        for hook in &self.worker_hooks {
            hook(&mut config, index);
        }
        config
    }
}

/// The default settings for sandboxes: 512 MiB each, no overcommit, no spares, no command history and no domain.
pub fn sandbox_config() -> SandboxConfig {
    SandboxConfig {
        image: BASE_IMAGE.to_owned(),
        pool: PoolName::default(),
        memory_bytes: 512 << 20,
        overcommit: 1,
        spares: 0,
        history: 0,
        domain: None,
    }
}
