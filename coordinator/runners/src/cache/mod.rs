//! The cache service of `actions/cache`, for jobs on Gitea (`docs/internals/decisions/runners.md`).
//!
//! ```text
//!  step ── HTTP ─▶ scripts/relay.cjs ◀── the sandbox's link ── routes ─▶ uploads ─▶ entries ─▶ store and blobs
//!                                                                │
//!                                                              scopes ◀── which ref has this runner's job? ── Git host
//! ```
//!
//! A connection comes from one sandbox, so requests need no token, and nothing in a request says whose it is.

mod entries;
mod error;
mod routes;
mod scopes;
mod uploads;

use std::convert::Infallible;
use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use futures_util::{Stream, StreamExt as _, stream};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use longshore_protocol::process::watch;
use longshore_repositories::forges::Job;
use longshore_sandboxes::Sandbox;
use longshore_supervisor::calls::Call;
use longshore_wire::repositories::Repository;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};
use tower::ServiceExt as _;

use self::entries::Entries;
use self::error::CacheError;
use self::scopes::Scopes;
use self::uploads::Uploads;
use crate::command;
use crate::error::{Result, RunnerError};
use crate::fleet::{Fleet, retrying};
use crate::runner::{Runner, Shared};

/// How many connections of one job are served at once. A client uploads an archive in up to 32 parallel requests.
const CONNECTIONS_MAX: usize = 128;

/// How long a request waits for the Git host. Clients give up after three minutes.
const OUTAGE_MAX: Duration = Duration::from_mins(2);

/// The first and the longest pause before the relay is tried again. It starts a moment after the runner's command.
const RELAY_PAUSE: Duration = Duration::from_millis(100);
const RELAY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// The cache service of one runner.
struct Session {
    shared: Arc<Shared>,
    repository: Repository,
    runner_id: u64,
    job: watch::Receiver<Option<Job>>,
    /// The service's address in the sandbox, with a final `/`.
    url: String,
    scopes: OnceCell<Scopes>,
    uploads: Uploads,
}

/// Serves a runner's requests until the future is dropped.
pub(crate) async fn serve(runner: &Runner, sandbox: &Arc<Sandbox>, runner_id: u64) -> Infallible {
    let fleet = &runner.shared.fleet;
    if !runner.profile.is_github() {
        let router = routes::router(Arc::new(Session {
            shared: Arc::clone(&runner.shared),
            repository: runner.profile.repository.clone(),
            runner_id,
            job: runner.job.subscribe(),
            url: command::cache_url(&runner.profile),
            scopes: OnceCell::new(),
            uploads: Uploads::new(upload_directory(fleet, &sandbox.record().id), fleet.service.blobs.clone()),
        }));
        connections(fleet, sandbox).for_each_concurrent(CONNECTIONS_MAX, |it| answer(it, router.clone())).await;
    }
    pending().await
}

/// Deletes what the job in a sandbox has uploaded without finishing it. The blob store does that after a day otherwise.
pub(crate) async fn remove_uploads(fleet: &Fleet, sandbox: &str) {
    drop(tokio::fs::remove_dir_all(upload_directory(fleet, sandbox)).await);
}

fn upload_directory(fleet: &Fleet, sandbox: &str) -> PathBuf {
    fleet.service.blobs.scratch().join(format!("cache-{sandbox}"))
}

trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Socket for T {}

fn connections<'a>(fleet: &'a Fleet, sandbox: &'a Arc<Sandbox>) -> impl Stream<Item = Box<dyn Socket>> + Send + 'a {
    stream::repeat(()).then(move |()| accept(fleet, sandbox))
}

/// Connects to the relay, and waits until the relay has a client for that connection.
async fn accept(fleet: &Fleet, sandbox: &Arc<Sandbox>) -> Box<dyn Socket> {
    let mut failing_since = Instant::now();
    loop {
        if let Ok((_, connection)) =
            fleet.sandboxes.ask(&Arc::clone(sandbox).into(), &Call::Port(command::COORDINATOR_PORT)).await
        {
            let mut socket = connection.into_socket();
            if socket.read_u8().await.is_ok() {
                return Box::new(socket);
            }
            failing_since = Instant::now();
        }
        // A sandbox whose image lacks Node never gets a relay.
        sleep((failing_since.elapsed() / 2).clamp(RELAY_PAUSE, RELAY_PAUSE_MAX)).await;
    }
}

async fn answer(mut socket: Box<dyn Socket>, router: Router) {
    let service = service_fn(move |request| router.clone().oneshot(request));
    if let Err(error) = http1::Builder::new().serve_connection(TokioIo::new(&mut socket), service).await {
        return tracing::debug!(%error, "a job's connection to the cache has broken");
    }
    // Wait for the client to close, because dropping the link's stream could discard the end of the response.
    drop(socket.shutdown().await);
    drop(tokio::io::copy(&mut socket, &mut tokio::io::sink()).await);
}

impl Session {
    /// The entries that the runner's job may use.
    async fn entries(&self) -> std::result::Result<Entries<'_>, CacheError> {
        let scopes = self.scopes.get_or_try_init(|| retrying(OUTAGE_MAX, || self.ask_for_scopes())).await?;
        Ok(Entries { fleet: &self.shared.fleet, repository: &self.repository, scopes })
    }

    async fn ask_for_scopes(&self) -> Result<Scopes> {
        let forge = Arc::clone(&self.shared.forge.lock());
        let mut job = self.job.borrow().clone();
        if job.is_none() {
            job = forge.open_jobs().await?.into_iter().find(|job| job.runner_id == Some(self.runner_id));
        }
        let job = job.ok_or_else(|| RunnerError::Unusable("the Git host lists no job of this runner".to_owned()))?;
        let shares_with_forks = self.repository.runners.is_some_and(|settings| settings.warm_for_forks);
        Scopes::of(&forge, &forge.run_of(&job).await?, shares_with_forks).await
    }
}
