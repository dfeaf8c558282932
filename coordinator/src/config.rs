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

/// The size limit for a packed source directory or a snapshot layer. Larger data belongs in a container registry.
pub const BLOB_BYTES_MAX: u64 = 4 * 1024 * 1024 * 1024;

/// The interval of the clock that expires the workers' leases. Leases are therefore accurate to one second (P8).
const TICK: Duration = Duration::from_secs(1);

/// How a coordinator is set up.
#[derive(Clone, Debug)]
pub struct Config {
    /// Prefix of the fleet's queue names.
    pub prefix: String,
    /// The database that holds the journal.
    pub state: StateLocation,
    /// Directory of blobs and log chunks.
    pub blob_dir: PathBuf,
    /// The S3 bucket that holds blobs and log chunks instead of `blob_dir`.
    pub bucket: Option<Bucket>,
    /// The rules for deleting old data. With `None`, nothing is deleted.
    pub retention: Option<Retention>,
    /// Disk space that is reserved so that the cleanup can still work when the disk is full. It requires `retention` to
    /// be set.
    pub reserve: Option<Reserve>,
    /// The history of all runs on this machine, if this coordinator's store is part of it. All runs in the history
    /// share blobs, cache records and pins, and the API shows all of them.
    pub history: Option<History>,
    /// The cleanup that covers all runs on this machine. If `history` is set, it is used instead of the cleanup for a
    /// fleet's coordinator.
    pub shared_cleanup: Option<SharedCleanup>,
    /// Largest blob that the API accepts.
    pub blob_bytes_max: u64,
    /// Address of the HTTP API. With `None`, the API is only called in process.
    pub listen: Option<SocketAddr>,
    /// The URL at which the fleet's other coordinators reach this API, including `http://` or `https://`. While this
    /// coordinator is the leader, standbys forward requests to this URL. With `None`, nothing is forwarded.
    pub advertise: Option<String>,
    /// The TLS certificate. Without one, the API uses plain HTTP.
    pub tls: Option<Arc<Certificate>>,
    /// Whether workers must prove their identity to get secrets and blobs. Each worker then gets only what its own
    /// attempts need (P33).
    pub strict_workers: bool,
    /// Who may use the API.
    pub tokens: Tokens,
    /// The quotas on each tenant's unfinished runs.
    pub limits: TenantLimits,
    /// Whether the deliveries of webhooks are sent. If not, they stay in their queues.
    pub deliver_webhooks: bool,
    /// The source from which steps get their secrets.
    pub secrets: SecretSource,
    /// The settings for sandboxes. With `None`, this coordinator serves no sandboxes.
    pub sandboxes: Option<SandboxConfig>,
    /// The settings for repositories. With `None`, this coordinator serves no repositories.
    pub repositories: Option<RepositoryConfig>,
    /// A fake that replaces git and the Git host for every repository. Only the simulator sets this.
    pub upstream: Option<Arc<dyn Upstream>>,
    /// The limits for the scheduling logic in the `core` crate.
    pub core: CoreConfig,
    /// The interval of the clock that expires the workers' leases (P8).
    pub tick: Duration,
    /// The Prometheus handle that renders the response for `/metrics`.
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

    /// How long a worker may be silent before it counts as lost. Workers must be configured with the same duration.
    pub fn lease(&self) -> Duration {
        self.tick * self.core.lease_ticks
    }
}

/// The database in which a coordinator stores its journal.
#[derive(Clone, Debug)]
pub enum StateLocation {
    /// A SQLite file, which is created if it is missing.
    Sqlite(PathBuf),
    /// A Postgres database. All coordinators that use it also share a directory for blobs and finished logs.
    Postgres(PostgresAddress),
    /// A store that is already open.
    Open(Arc<dyn Store>),
}

impl StateLocation {
    /// Opens the store and migrates its tables. Returns the store and the id of its database. Blobs and finished logs
    /// are kept in `bucket` if it is given, and otherwise in `blob_dir`.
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
