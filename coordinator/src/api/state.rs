//! What the handlers share, and how they send a command to the leader.

use std::sync::Arc;

use longshore_core::view::WorkerView;
use longshore_protocol::process::watch;
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::audience::Audiences;
use super::error::ApiError;
use super::forwarder::Forwarder;
use super::log_events::Events;
use super::relay::Sessions;
use crate::accounts::{Guesses, TenantLimits, Tokens, Uploads};
use crate::blobs::Blobs;
use crate::driver::feed::Feed;
use crate::driver::request::{Request, ask};
use crate::forges::Budgets;
use crate::history::History;
use crate::logs::chunks::ChunkFiles;
use crate::logs::excerpt::Excerpts;
use crate::logs::parts::LogPart;
use crate::repositories::{Refusals, RepositoryConfig};
use crate::retention::Collector;
use crate::secrets::SecretSource;
use crate::store::Store;
use crate::store::documents::DocumentChanges;

/// Each pipeline file that is planned takes a core, and room for an archive's files and their packs.
const PLANNING_MAX: usize = 2;

/// What the handlers share.
#[derive(Clone)]
pub(crate) struct ApiState {
    pub(crate) store: Arc<dyn Store>,
    /// The other runs of the machine, without a fleet.
    pub(super) history: Option<History>,
    pub(crate) blobs: Blobs,
    pub(crate) chunks: ChunkFiles,
    pub(crate) tokens: Arc<Tokens>,
    pub(crate) limits: Arc<TenantLimits>,
    pub(super) strict_workers: bool,
    pub(super) guesses: Arc<Guesses>,
    pub(super) uploads: Uploads,
    pub(crate) secrets: Arc<SecretSource>,
    pub(crate) repositories: Option<Arc<RepositoryConfig>>,
    /// What links to the page begin with.
    url: Arc<str>,
    pub(super) refusals: Arc<Refusals>,
    pub(super) forge_budgets: Arc<Budgets>,
    /// Is held from reading the record of a repository until its change is saved.
    pub(super) repository_edits: Arc<tokio::sync::Mutex<()>>,
    pub(super) excerpts: Arc<Excerpts>,
    pub(super) metrics: Option<PrometheusHandle>,
    pub(super) sessions: Sessions,
    /// Limits how many pipeline files are planned at once.
    pub(crate) planning: Arc<Semaphore>,
    pub(super) event_audiences: Arc<Audiences<Events>>,
    pub(super) part_audiences: Arc<Audiences<LogPart>>,
    /// `None` for a past run's file, which nobody writes.
    pub(crate) live: Option<Live>,
}

/// What exists only in a coordinator, beside a driver.
#[derive(Clone)]
pub(crate) struct Live {
    pub(crate) commands: mpsc::Sender<Request>,
    pub(crate) feed: Arc<Feed>,
    pub(crate) workers: watch::Receiver<Vec<WorkerView>>,
    pub(crate) leading: watch::Receiver<bool>,
    pub(crate) broker_connected: Arc<dyn Fn() -> bool + Send + Sync>,
    /// `None`: a standby rejects what only the leader can serve.
    pub(crate) forwarder: Option<Forwarder>,
    /// `None`: this coordinator deletes nothing.
    pub(crate) collector: Option<Arc<Collector>>,
    /// Cancelled when the process ends. Streams end then, so that the server can.
    pub(crate) closing: CancellationToken,
}

impl ApiState {
    pub(crate) fn new(store: Arc<dyn Store>, blobs: Blobs, chunks: ChunkFiles) -> Self {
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
            repositories: None,
            url: Arc::default(),
            refusals: Arc::default(),
            forge_budgets: Arc::default(),
            repository_edits: Arc::default(),
            excerpts: Arc::default(),
            metrics: None,
            sessions: Sessions::default(),
            planning: Arc::new(Semaphore::new(PLANNING_MAX)),
            event_audiences: Arc::default(),
            part_audiences: Arc::default(),
            live: None,
        }
    }

    pub(crate) fn with_live(mut self, live: Live) -> Self {
        self.live = Some(live);
        self
    }

    pub(crate) fn with_history(mut self, history: Option<History>) -> Self {
        self.history = history;
        self
    }

    pub(crate) fn with_accounts(mut self, tokens: Tokens, limits: TenantLimits, strict_workers: bool) -> Self {
        let tokens = if strict_workers { tokens.without_workers() } else { tokens };
        (self.tokens, self.limits, self.strict_workers) = (Arc::new(tokens), Arc::new(limits), strict_workers);
        self
    }

    pub(crate) fn with_secrets(mut self, secrets: Arc<SecretSource>) -> Self {
        self.secrets = secrets;
        self
    }

    pub(crate) fn with_repositories(mut self, config: Option<RepositoryConfig>, own_url: String) -> Self {
        self.url = config.as_ref().and_then(|config| config.public_url.clone()).unwrap_or(own_url).into();
        self.repositories = config.map(Arc::new);
        self
    }

    /// The whole address of a path, for those who are not on the page.
    pub(crate) fn link(&self, path: &str) -> String {
        format!("{}{path}", self.url)
    }

    pub(crate) fn with_metrics(mut self, metrics: Option<PrometheusHandle>) -> Self {
        self.metrics = metrics;
        self
    }

    pub(crate) fn metrics(&self) -> Option<PrometheusHandle> {
        self.metrics.clone()
    }

    /// The forwarder and the leader's URL, if another coordinator leads and its URL is known.
    pub(crate) async fn other_leader(&self) -> Option<(Forwarder, String)> {
        let live = self.live.as_ref()?;
        if *live.leading.borrow() {
            return None;
        }
        let forwarder = live.forwarder.clone()?;
        let leader = self.store.leader().await.ok()??;
        (leader.starts_with("http") && !forwarder.is_own(&leader)).then_some((forwarder, leader))
    }

    /// Stores or removes documents.
    pub(crate) async fn save(&self, changes: DocumentChanges) -> Result<(), ApiError> {
        self.command(|reply| Request::Documents { changes, reply }).await
    }

    /// Sends a command to the driver and waits until its transaction is saved.
    pub(crate) async fn command<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Request + Send,
    ) -> Result<T, ApiError> {
        let live = self.live.as_ref().ok_or(ApiError::ReadOnly)?;
        ask(&live.commands, live.leading.clone(), command).await.ok_or(ApiError::NotLeading)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a test's helper that fails has failed its test

    use longshore_protocol::RunId;
    use longshore_protocol::outcome::CancelledBy;

    use super::*;
    use crate::store::sqlite::SqliteStore;

    /// Otherwise the command would hold its client, and the end of the process, for ever.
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
            broker_connected: Arc::new(|| true),
            forwarder: None,
            collector: None,
            closing: CancellationToken::new(),
        };
        let state = ApiState::new(Arc::new(store), blobs, ChunkFiles::in_blobs(dir.path())).with_live(live);
        // The first command fills the channel, the second waits to be sent.
        let send = async || {
            let (run, by) = (RunId::new(), CancelledBy::User);
            state.command(|reply| Request::Cancel { run, by, reply }).await
        };
        let end_term = async {
            while received.is_empty() {
                tokio::task::yield_now().await;
            }
            leading.send_replace(false);
        };
        let (first, second, ()) = tokio::join!(send(), send(), end_term);
        assert!(matches!((first, second), (Err(ApiError::NotLeading), Err(ApiError::NotLeading))));
    }
}
