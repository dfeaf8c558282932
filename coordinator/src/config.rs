//! How a coordinator is set up.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use longshore_ci::upstream::Upstream;
use longshore_core::CoreConfig;
use longshore_documents::accounts::{TenantLimits, Tokens};
use longshore_documents::repositories::RepositoryConfig;
use longshore_documents::secrets::SecretSource;
use longshore_driver::retention::{Retention, SharedCleanup};
use longshore_http::tls::Certificate;
use longshore_sandboxes::SandboxConfig;
use longshore_storage::blobs::Bucket;
use longshore_storage::history::History;
use longshore_storage::reserve::Reserve;
use longshore_storage::store::Store;
use longshore_storage::store::postgres::PostgresAddress;
use longshore_storage::store::postgres::PostgresStore;
use longshore_storage::store::sqlite::SqliteStore;
use metrics_exporter_prometheus::PrometheusHandle;

use crate::error::CoordinatorError;
use crate::shared_dir;

/// The largest packed source directory or layer. Larger ones belong in a registry.
pub const BLOB_BYTES_MAX: u64 = 4 * 1024 * 1024 * 1024;

/// With a tick a second, a lease is exact to the second (P8).
const TICK: Duration = Duration::from_secs(1);

/// How a coordinator is set up.
#[derive(Clone, Debug)]
pub struct Config {
    /// Prefix of the fleet's queue names.
    pub prefix: String,
    /// Where the journal is.
    pub state: StateLocation,
    /// Directory of blobs and log chunks.
    pub blob_dir: PathBuf,
    /// The S3 bucket that holds blobs and log chunks instead of `blob_dir`.
    pub bucket: Option<Bucket>,
    /// What is deleted, and when. With `None`, nothing is deleted.
    pub retention: Option<Retention>,
    /// Disk space that is set aside for the cleanup of a full disk. It needs a `retention`.
    pub reserve: Option<Reserve>,
    /// The machine's run history, if this store is part of it. All its runs then share blobs, cache records and pins,
    /// and the API shows them all.
    pub history: Option<History>,
    /// The machine's cleanup, which replaces the fleet's cleanup if there is a `history`.
    pub shared_cleanup: Option<SharedCleanup>,
    /// Largest blob that the API accepts.
    pub blob_bytes_max: u64,
    /// Address of the HTTP API. With `None`, the API is only called in process.
    pub listen: Option<SocketAddr>,
    /// URL of this API for the fleet's other coordinators, with `http://` or `https://`. Standbys forward requests to
    /// it that only the leader can serve. With `None`, nothing is forwarded.
    pub advertise: Option<String>,
    /// The TLS certificate. Without one, the API uses plain HTTP.
    pub tls: Option<Arc<Certificate>>,
    /// P33: whether only workers with a pass get secrets and blobs, and only those of their own attempts.
    pub strict_workers: bool,
    /// Who may use the API.
    pub tokens: Tokens,
    /// The limits on each tenant's open work.
    pub limits: TenantLimits,
    /// Whether the deliveries of webhooks are sent. If not, they stay in their queues.
    pub deliver_webhooks: bool,
    /// Where the secrets of steps are.
    pub secrets: SecretSource,
    /// The settings for sandboxes. With `None`, this coordinator serves no sandboxes.
    pub sandboxes: Option<SandboxConfig>,
    /// The settings for repositories. With `None`, this coordinator serves no repositories.
    pub repositories: Option<RepositoryConfig>,
    /// Replaces Git and the Git host for every repository. Only the simulator has one.
    pub upstream: Option<Arc<dyn Upstream>>,
    /// Limits of the core.
    pub core: CoreConfig,
    /// How often the lease clock ticks (P8).
    pub tick: Duration,
    /// What `/metrics` shows.
    pub metrics: Option<PrometheusHandle>,
}

impl Config {
    /// The default configuration, which listens on no port.
    pub fn new(prefix: impl Into<String>, state: StateLocation, blob_dir: PathBuf) -> Self {
        Self {
            prefix: prefix.into(),
            state,
            blob_dir,
            bucket: None,
            retention: None,
            reserve: None,
            history: None,
            shared_cleanup: None,
            blob_bytes_max: BLOB_BYTES_MAX,
            listen: None,
            advertise: None,
            tls: None,
            strict_workers: false,
            tokens: Tokens::default(),
            limits: TenantLimits::default(),
            deliver_webhooks: false,
            secrets: SecretSource::None,
            sandboxes: None,
            repositories: None,
            upstream: None,
            core: CoreConfig::default(),
            tick: TICK,
            metrics: None,
        }
    }

    /// The default configuration for a store that is part of a machine's run history.
    pub fn in_history(prefix: impl Into<String>, history: &History, store: PathBuf) -> Self {
        let history = history.clone().beside(&store);
        Self { history: Some(history.clone()), ..Self::new(prefix, StateLocation::Sqlite(store), history.blobs()) }
    }

    /// How long a silent worker keeps its lease. The workers' topology must have the same value.
    pub fn lease(&self) -> Duration {
        self.tick * self.core.lease_ticks
    }
}

/// Where the journal is.
#[derive(Clone, Debug)]
pub enum StateLocation {
    /// A SQLite file, which is created if it is missing.
    Sqlite(PathBuf),
    /// A Postgres database. Its coordinators also share a directory for blobs and sealed logs.
    Postgres(PostgresAddress),
    /// A store that is already open.
    Open(Arc<dyn Store>),
}

impl StateLocation {
    /// Opens the store and migrates its tables. `blob_dir` or `bucket` is where blobs and sealed logs are. Returns the
    /// id of its database too.
    pub(crate) async fn open(
        &self,
        blob_dir: &Path,
        bucket: Option<&Bucket>,
    ) -> Result<(Option<String>, Arc<dyn Store>), CoordinatorError> {
        match self {
            Self::Sqlite(file) => {
                let store = SqliteStore::open(file).await?;
                Ok((Some(store.id().await?), Arc::new(store)))
            }
            Self::Postgres(address) => {
                let store = PostgresStore::open(address).await?;
                shared_dir::check(&store, blob_dir, bucket).await?;
                Ok((Some(store.id().await?), Arc::new(store)))
            }
            Self::Open(store) => Ok((None, Arc::clone(store))),
        }
    }
}
