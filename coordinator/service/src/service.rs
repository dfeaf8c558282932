//! The handle of the service layer, and how it sends a command to the driver.

use std::sync::Arc;

use longshore_core::view::WorkerView;
use longshore_documents::accounts::{Guesses, TenantLimits, Tokens, Uploads};
use longshore_documents::secrets::SecretSource;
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
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::error::ServiceError;

/// Each pipeline file that is planned takes a core, and room for an archive's files and their packs.
const PLANNING_MAX: usize = 2;

/// The operations of a coordinator, which the API, the web UI, sandboxes and CI all call.
pub struct Service {
    pub store: Arc<dyn Store>,
    /// The other runs of the machine, without a fleet.
    pub history: Option<History>,
    pub blobs: Blobs,
    pub chunks: ChunkFiles,
    pub tokens: Arc<Tokens>,
    pub limits: Arc<TenantLimits>,
    pub strict_workers: bool,
    pub(crate) guesses: Arc<Guesses>,
    pub uploads: Uploads,
    pub secrets: Arc<SecretSource>,
    /// What links to the page begin with.
    url: Arc<str>,
    pub excerpts: Arc<Excerpts>,
    /// Limits how many pipeline files are planned at once.
    pub planning: Arc<Semaphore>,
    /// `None` for a past run's file, which nobody writes.
    pub live: Option<Live>,
}

/// What exists only in a coordinator, beside a driver.
#[derive(Clone)]
pub struct Live {
    pub commands: mpsc::Sender<Request>,
    pub feed: Arc<Feed>,
    pub workers: watch::Receiver<Vec<WorkerView>>,
    pub leading: watch::Receiver<bool>,
    pub broker_connected: Arc<dyn Fn() -> bool + Send + Sync>,
    /// `None`: a standby rejects what only the leader can serve.
    pub advertised_url: Option<String>,
    /// `None`: this coordinator deletes nothing.
    pub collector: Option<Arc<Collector>>,
    /// Cancelled when the process ends. Streams end then, so that the server can.
    pub closing: CancellationToken,
}

impl Service {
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
            live: None,
        }
    }

    pub fn with_live(mut self, live: Live) -> Self {
        self.live = Some(live);
        self
    }

    pub fn with_history(mut self, history: Option<History>) -> Self {
        self.history = history;
        self
    }

    pub fn with_accounts(mut self, tokens: Tokens, limits: TenantLimits, strict_workers: bool) -> Self {
        let tokens = if strict_workers { tokens.without_workers() } else { tokens };
        self.tokens = Arc::new(tokens);
        self.limits = Arc::new(limits);
        self.strict_workers = strict_workers;
        self
    }

    pub fn with_secrets(mut self, secrets: Arc<SecretSource>) -> Self {
        self.secrets = secrets;
        self
    }

    pub fn with_url(mut self, url: String) -> Self {
        self.url = url.into();
        self
    }

    /// The whole address of a path, for those who are not on the page.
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
        // The store may still name this process as the leader.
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

    use super::*;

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
            advertised_url: None,
            collector: None,
            closing: CancellationToken::new(),
        };
        let state = Service::new(Arc::new(store), blobs, ChunkFiles::in_blobs(dir.path())).with_live(live);
        // The first command fills the channel, the second waits to be sent.
        let send = async || {
            let run = RunId::new();
            let by = CancelledBy::User;
            state.command(|reply| Request::Cancel { run, by, reply }).await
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
