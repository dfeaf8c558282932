//! Creates sandboxes, keeps them alive, and calls them. Requests outlast a restart of the coordinator.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use bollard::models::ImageInspect;
use longshore_client::sandboxes::network;
use longshore_client::{Client, ClientError};
use longshore_engine::read_frame;
use longshore_protocol::PoolName;
use longshore_protocol::link::Socket;
use longshore_protocol::process::random;
use longshore_supervisor::calls::{Call, Cause, Kind, Program, Reply};
use longshore_wire::sandboxes::Extras;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::error::{Error, Result};

/// A sandbox ends this long after this process has died. Until then its time is renewed.
const LIFE_SECS: u64 = 600;
const RENEW_EVERY: Duration = Duration::from_mins(1);

/// The sandbox of a container that does not run is paused after this time, so that the fleet can reuse its memory.
const IDLE: Duration = Duration::from_secs(5);

/// How long the fleet keeps the files of a container that does not run.
const PAUSED_SECS: u64 = 24 * 60 * 60;

/// How long a request waits for the coordinator to come back, and the pause between its tries.
const AWAY_MAX: Duration = Duration::from_mins(5);
pub(crate) const PAUSE: Duration = Duration::from_millis(250);

/// The pause before asking a full fleet again.
const FULL_PAUSE: Duration = Duration::from_secs(2);

/// How long the removal of a sandbox waits for the coordinator. The sandbox ends with its time anyway.
const REMOVE_MAX: Duration = Duration::from_secs(30);

/// The memory of a sandbox that only shows its image.
const PROBE_BYTES: u64 = 32 << 20;

/// What applies to all containers.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// Replaces the coordinator's pool for sandboxes.
    pub pool: Option<PoolName>,
    /// What a container with a network can reach: `none`, `internet`, or hosts.
    pub network: Vec<String>,
    /// The memory that is reserved for a container without a limit.
    pub reserved_bytes: u64,
    /// The capabilities that containers may ask for, without getting them.
    pub ignored_capabilities: Vec<String>,
    /// Whether a container that asks for the network `host` gets its sandbox's network.
    pub ignores_host_network: bool,
    /// The directories that containers may mount, besides the working directory and `TMPDIR`.
    pub mountable: Vec<PathBuf>,
}

/// A fleet, as one user sees it.
pub struct Fleet {
    pub(crate) client: Client,
    pub(crate) config: Config,
    closed: CancellationToken,
    leases: TaskTracker,
    was_full: AtomicBool,
}

/// Dropping a sandbox removes it from the fleet.
pub(crate) struct Sandbox(Arc<Lease>);

struct Lease {
    client: Client,
    id: String,
    /// Set from the request to pause the sandbox until it has been resumed.
    may_be_paused: Mutex<bool>,
    /// Each [`Awake`] holds a clone.
    users: Arc<()>,
    unwanted: CancellationToken,
    removed: CancellationToken,
}

/// A sandbox that is not paused while this value lives.
#[derive(Clone)]
pub(crate) struct Awake {
    lease: Arc<Lease>,
    _user: Arc<()>,
}

/// A call whose frames are being read.
pub(crate) struct Connection(pub(crate) Box<dyn Socket>);

pub(crate) enum Frame {
    Reply(Reply),
    Bytes(Kind, Vec<u8>),
}

impl Fleet {
    /// Does not contact the coordinator yet.
    pub fn new(client: Client, config: Config) -> Self {
        Self { client, config, closed: CancellationToken::new(), leases: TaskTracker::new(), was_full: false.into() }
    }

    /// Makes sure that some host has an image, and describes the image.
    pub async fn pull(&self, image: &str) -> Result<ImageInspect> {
        let service = json!({ "image": image, "mem_limit": PROBE_BYTES, "network_mode": "none" });
        let sandbox = self.create("", service, None).await?;
        let described = sandbox.image().await;
        sandbox.remove().await;
        described.map(|(_, image)| image)
    }

    /// Removes all sandboxes that were created through this value.
    pub async fn close(&self) {
        self.closed.cancel();
        self.leases.close();
        self.leases.wait().await;
    }

    /// Creates a sandbox in which nothing runs yet. `service` is as in a compose file, but has no variables.
    pub(crate) async fn create(&self, name: &str, mut service: Value, project: Option<String>) -> Result<Sandbox> {
        service["entrypoint"] = json!([]);
        let grows = service["mem_limit"].is_null();
        let literal = serde_json::from_str(&service.to_string().replace('$', "$$")).map_err(Error::invalid)?;
        let extras = Extras {
            grows,
            project,
            memory_bytes: grows.then_some(self.config.reserved_bytes),
            pool: self.config.pool.clone(),
            services: [("main".to_owned(), literal)].into(),
            ..Extras::default()
        };
        let image = service["image"].as_str().unwrap_or_default();
        let wanted = json!({
            "templateID": image,
            "timeout": LIFE_SECS,
            "pausedRetentionSeconds": PAUSED_SECS,
            "metadata": { "docker.name": name },
            "network": network(&self.config.network),
            "longshore": extras,
        });
        let key = random();
        let lease = Arc::new(Lease {
            id: self.wait_for_room(image, &wanted, key).await?,
            client: self.client.clone(),
            may_be_paused: Mutex::default(),
            users: Arc::default(),
            unwanted: self.closed.child_token(),
            removed: CancellationToken::new(),
        });
        self.leases.spawn(Arc::clone(&lease).hold());
        Ok(Sandbox(lease))
    }

    async fn wait_for_room(&self, image: &str, wanted: &Value, key: u64) -> Result<String> {
        loop {
            if let Some(id) = patiently(|| self.try_create(image, wanted, key)).await? {
                return Ok(id);
            }
            sleep(FULL_PAUSE).await;
        }
    }

    /// Returns `None` if the fleet has no room.
    async fn try_create(&self, image: &str, wanted: &Value, key: u64) -> Result<Option<String>> {
        match self.client.create_sandbox(wanted, Some(key)).await {
            Err(ClientError::Refused { status: StatusCode::TOO_MANY_REQUESTS, message, .. }) => {
                if !self.was_full.swap(true, Ordering::Relaxed) {
                    tracing::warn!("containers are waiting for room: {message}");
                }
                Ok(None)
            }
            // Docker's SDK recognises these words.
            Err(ClientError::Refused { status: StatusCode::NOT_FOUND, message, .. }) => {
                Err(Error::not_found(format!("No such image: {image} ({message})")))
            }
            created => Ok(Some(created?.id)),
        }
    }
}

impl Sandbox {
    pub(crate) async fn image(&self) -> Result<(Program, ImageInspect)> {
        let _awake = self.wake().await?;
        let mut program = patiently(|| async { Ok(self.0.client.program_of(&self.0.id).await?) }).await?;
        let image = program.image.take().and_then(|json| serde_json::from_str(&json).ok());
        Ok((program, image.ok_or_else(Error::unexpected)?))
    }

    pub(crate) async fn wake(&self) -> Result<Awake> {
        let mut may_be_paused = self.0.may_be_paused.lock().await;
        let awake = Awake { lease: Arc::clone(&self.0), _user: Arc::clone(&self.0.users) };
        if *may_be_paused {
            if let Err(error) = patiently(|| self.0.renew()).await {
                // Only a call tells whether the sandbox has ended by its own doing.
                let own_end = awake.ask(&Call::Ping).await.err().filter(|it| it.cause() == Some(Cause::Ended));
                return Err(own_end.unwrap_or(error));
            }
            *may_be_paused = false;
        }
        Ok(awake)
    }

    pub(crate) async fn remove(&self) {
        self.0.unwanted.cancel();
        self.0.removed.cancelled().await;
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        self.0.unwanted.cancel();
    }
}

impl Lease {
    async fn hold(self: Arc<Self>) {
        self.unwanted.run_until_cancelled(self.keep()).await;
        let kill = patiently(|| async { Ok(self.client.kill_sandbox(&self.id).await?) });
        if timeout(REMOVE_MAX, kill).await.is_err() {
            tracing::warn!(sandbox = self.id, "cannot remove a sandbox; it will end with its time");
        }
        self.removed.cancel();
    }

    /// Renews or pauses the sandbox. What fails is tried again in the next round.
    async fn keep(&self) {
        let mut renewed = Instant::now();
        let mut was_idle = false;
        let mut is_paused = false;
        loop {
            sleep(IDLE).await;
            let mut may_be_paused = self.may_be_paused.lock().await;
            let is_idle = Arc::strong_count(&self.users) == 1;
            is_paused &= *may_be_paused;
            if is_idle && was_idle && !is_paused {
                *may_be_paused = true;
                is_paused = timeout(RENEW_EVERY, self.client.pause_sandbox(&self.id))
                    .await
                    .is_ok_and(|paused| !paused.is_err_and(|error| error.is_transient()));
            } else if !*may_be_paused && renewed.elapsed() >= RENEW_EVERY && self.renew().await.is_ok() {
                renewed = Instant::now();
            }
            was_idle = is_idle;
        }
    }

    async fn renew(&self) -> Result<()> {
        let resumed = timeout(RENEW_EVERY, self.client.resume_sandbox(&self.id, LIFE_SECS)).await;
        Ok(resumed.map_err(Error::interrupted)?.map(drop)?)
    }
}

impl Awake {
    /// Sends a call once, and returns its first reply.
    pub(crate) async fn ask(&self, call: &Call) -> Result<(Reply, Connection)> {
        let mut connection = Connection(self.lease.client.call(&self.lease.id, call).await?);
        match connection.frame().await? {
            Frame::Reply(reply) => Ok((reply, connection)),
            Frame::Bytes(..) => Err(Error::unexpected()),
        }
    }

    /// Makes an idempotent call that has one reply.
    pub(crate) async fn call(&self, call: &Call) -> Result<Reply> {
        let (reply, mut connection) = match patiently(|| self.ask(call)).await {
            // A sandbox that has ended has no processes left.
            Err(error) if error.cause() == Some(Cause::Ended) && *call == Call::KillAll => return Ok(Reply::Done),
            answered => answered?,
        };
        connection.finish().await;
        Ok(reply)
    }

    /// Makes a call that must not be repeated, once the fleet is reachable.
    pub(crate) async fn call_once(&self, call: &Call) -> Result<()> {
        self.call(&Call::Ping).await?;
        self.ask(call).await?.1.finish().await;
        Ok(())
    }
}

impl Connection {
    pub(crate) async fn frame(&mut self) -> Result<Frame> {
        match read_frame(&mut self.0).await.map_err(Error::interrupted)? {
            (Kind::Message, json) => match serde_json::from_slice(&json).map_err(|_| Error::unexpected())? {
                Reply::Failed(failure) => Err(Error::Inside(failure)),
                reply => Ok(Frame::Reply(reply)),
            },
            (kind, bytes) => Ok(Frame::Bytes(kind, bytes)),
        }
    }

    /// Reads the end of the response, so that the next call can use the same TCP connection.
    pub(crate) async fn finish(&mut self) {
        drop(timeout(PAUSE, self.frame()).await);
    }
}

/// Repeats an idempotent request while the fleet cannot be reached.
pub(crate) async fn patiently<T, F: Future<Output = Result<T>>>(request: impl Fn() -> F) -> Result<T> {
    let mut failing_since = None;
    loop {
        match request().await {
            Err(Error::Interrupted(_)) if failing_since.get_or_insert_with(Instant::now).elapsed() < AWAY_MAX => {}
            result => return result,
        }
        sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests;
