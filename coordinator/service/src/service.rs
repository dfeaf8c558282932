//! Defines `Service`, the entry point to the service layer, and sends its commands to the driver.

use std::sync::Arc;

use longshore_core::view::WorkerView;
use longshore_documents::accounts::{Guesses, TenantLimits, Tokens, Uploads};
use longshore_documents::secrets::SecretSource;
use longshore_driver::LeaderLease;
use longshore_driver::feed::Feed;
use longshore_driver::request::{Request, ask};
use longshore_driver::retention::Collector;
use longshore_protocol::process::watch;
use longshore_storage::blobs::Blobs;
use longshore_storage::history::History;
use longshore_storage::logs::chunks::ChunkFiles;
use longshore_storage::logs::excerpt::Excerpts;
use longshore_storage::store::Store;
use longshore_storage::store::documents::DocumentChanges;
use tokio::sync::{Mutex, Semaphore, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::error::ServiceError;
use crate::policy::PolicyCopy;
use crate::queue::RecentQueue;

/// How many pipeline files are planned at once. Each needs a CPU core, and disk space for its unpacked archive and
/// packed sources.
const PLANNING_MAX: usize = 2;

/// The operations of a coordinator, which the API, the web UI, sandboxes and CI all call.
pub struct Service {
    /// The database. Read from it directly, but send all writes through the driver.
    pub store: Arc<dyn Store>,
    /// The runs of other processes on this machine. A fleet's coordinator has `None`.
    pub(crate) history: Option<History>,
    /// The blob store, which holds sources, outputs and snapshot layers.
    pub blobs: Blobs,
    /// The files that hold chunks of logs.
    pub chunks: ChunkFiles,
    /// The tokens that the coordinator was started with.
    pub tokens: Arc<Tokens>,
    /// The tenants' quotas.
    pub limits: Arc<TenantLimits>,
    /// Whether workers need a pass (an identity credential), and may download only the blobs that they need (P33).
    pub strict_workers: bool,
    pub(crate) guesses: Arc<Guesses>,
    /// The uploads that no run uses yet.
    pub uploads: Uploads,
    /// Where secrets come from.
    pub secrets: Arc<SecretSource>,
    /// The base URL for links to the web UI.
    url: Arc<str>,
    pub(crate) excerpts: Arc<Excerpts>,
    /// Limits how many pipeline files are planned at once.
    pub(crate) planning: Arc<Semaphore>,
    pub(crate) recent_queue: RecentQueue,
    pub(crate) policy_copy: PolicyCopy,
    /// Held while the keys of ID tokens are changed.
    pub(crate) key_rotation: Mutex<()>,
    /// The connection to the driver. It is `None` when the service only reads the database file of a past run.
    pub live: Option<Live>,
}

/// The parts of the service that exist only while a driver is running.
#[derive(Clone)]
pub struct Live {
    /// Sends commands to the driver.
    pub commands: mpsc::Sender<Request>,
    /// Notifies subscribers when changes have been saved.
    pub feed: Arc<Feed>,
    /// The driver's latest list of workers.
    pub workers: watch::Receiver<Vec<WorkerView>>,
    /// Whether this coordinator is the leader.
    pub leading: watch::Receiver<bool>,
    /// Valid while no other coordinator can have become the leader. After a freeze, `leading` is briefly outdated.
    pub leader_lease: LeaderLease,
    /// Reports whether the message broker is connected.
    pub broker_connected: Arc<dyn Fn() -> bool + Send + Sync>,
    /// The URL at which other coordinators reach this one. Without it, a standby rejects requests for the leader
    /// instead of forwarding them.
    pub advertised_url: Option<String>,
    /// The garbage collector, or `None` if this coordinator deletes nothing.
    pub collector: Option<Arc<Collector>>,
    /// Cancelled at shutdown. That ends all streams, so that the server can stop.
    pub closing: CancellationToken,
}

impl Service {
    /// Creates a read-only service without tokens, limits or secrets.
    pub fn new(store: Arc<dyn Store>, blobs: Blobs, chunks: ChunkFiles) -> Self {
        Self {
            store,
            history: None,
            blobs,
            chunks,
            tokens: Arc::default(),
            limits: Arc::default(),
            strict_workers: false,
            guesses: Arc::default(),
            uploads: Uploads::default(),
            secrets: Arc::default(),
            url: Arc::default(),
            excerpts: Arc::default(),
            planning: Arc::new(Semaphore::new(PLANNING_MAX)),
            recent_queue: RecentQueue::default(),
            policy_copy: PolicyCopy::default(),
            key_rotation: Mutex::default(),
            live: None,
        }
    }

    /// Connects the service to a driver, which enables writes.
    #[must_use]
    pub fn with_live(mut self, live: Live) -> Self {
        self.live = Some(live);
        self
    }

    /// Also shows the runs of other processes on this machine.
    #[must_use]
    pub fn with_history(mut self, history: Option<History>) -> Self {
        self.history = history;
        self
    }

    /// Sets the tokens and quotas. With `strict_workers`, tenants' tokens lose the `worker` scope.
    #[must_use]
    pub fn with_accounts(mut self, tokens: Tokens, limits: TenantLimits, strict_workers: bool) -> Self {
        let tokens = if strict_workers { tokens.without_workers() } else { tokens };
        self.tokens = Arc::new(tokens);
        self.limits = Arc::new(limits);
        self.strict_workers = strict_workers;
        self
    }

    /// Sets where secrets come from.
    #[must_use]
    pub fn with_secrets(mut self, secrets: Arc<SecretSource>) -> Self {
        self.secrets = secrets;
        self
    }

    /// Sets the base URL for links to the web UI.
    #[must_use]
    pub fn with_url(mut self, url: String) -> Self {
        self.url = url.into();
        self
    }

    /// The absolute URL of a path in the web UI, for links from other sites.
    pub fn link(&self, path: &str) -> String {
        format!("{}{path}", self.url)
    }

    /// The leader's URL, if another coordinator leads and this one may forward requests to it.
    pub async fn other_leader(&self) -> Option<String> {
        let live = self.live.as_ref()?;
        if *live.leading.borrow() {
            return None;
        }
        let own = live.advertised_url.as_ref()?;
        let leader = self.store.leader().await.ok()??;
        // Ignore our own URL, because the store might still name this process as the leader.
        (leader.starts_with("http") && leader != *own).then_some(leader)
    }

    /// Stores or removes documents.
    pub async fn save(&self, changes: DocumentChanges) -> Result<(), ServiceError> {
        self.command(|reply| Request::Documents { changes, reply }).await
    }

    /// Sends a command to the driver and waits until its transaction is saved.
    pub async fn command<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Request + Send,
    ) -> Result<T, ServiceError> {
        let live = self.live.as_ref().ok_or(ServiceError::ReadOnly)?;
        ask(&live.commands, live.leading.clone(), command).await.ok_or(ServiceError::NotLeading)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a test's helper that fails has failed its test

    use longshore_protocol::RunId;
    use longshore_protocol::outcome::CancelledBy;
    use longshore_storage::store::sqlite::SqliteStore;

    use super::*;

    /// Pending commands must fail when this node stops being the leader. Otherwise they would block their clients, and
    /// the shutdown of the process, forever.
    #[tokio::test]
    async fn commands_that_no_term_takes_fail_when_the_term_ends() {
        let dir = tempfile::TempDir::new().unwrap();
        let store = SqliteStore::open(&dir.path().join("state.db")).await.unwrap();
        let blobs = Blobs::open(dir.path(), None, 0).await.unwrap();
        let (commands, received) = mpsc::channel(1);
        let (leading, leading_seen) = watch::channel(true);
        let live = Live {
            commands,
            feed: Arc::default(),
            workers: watch::channel(Vec::new()).1,
            leading: leading_seen,
            leader_lease: LeaderLease::default(),
            broker_connected: Arc::new(|| true),
            advertised_url: None,
            collector: None,
            closing: CancellationToken::new(),
        };
        let service = Service::new(Arc::new(store), blobs, ChunkFiles::in_blobs(dir.path())).with_live(live);
        // The first command fills the channel, the second waits to be sent.
        let send = async || {
            let run = RunId::new();
            let by = CancelledBy::User;
            service.command(|reply| Request::Cancel { run, by, reply }).await
        };
        let end_term = async {
            while received.is_empty() {
                tokio::task::yield_now().await;
            }
            leading.send_replace(false);
        };
        let (first, second, ()) = tokio::join!(send(), send(), end_term);
        assert!(matches!((first, second), (Err(ServiceError::NotLeading), Err(ServiceError::NotLeading))));
    }
}
