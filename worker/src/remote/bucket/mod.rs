//! Moves large blobs to and from the coordinator's S3 bucket, by addresses that the coordinator signs (P38).
//!
//! The bucket is only a shortcut. After any failure the caller uses the coordinator, whose response decides. A worker
//! that has failed to use the bucket leaves it alone until a probe succeeds again, so no later blob waits for a timeout.

mod download;
#[cfg(test)]
mod tests;
mod upload;

use std::time::Duration;

use longshore_protocol::backoff::Backoff;
use longshore_protocol::bucket::{BucketOffer, PROBE_CONTENT, SignedAddress};
use parking_lot::Mutex;
use reqwest::{Client, RequestBuilder};
use serde::de::DeserializeOwned;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

use super::api::Api;
use super::{RemoteError, collect, http};
use crate::metrics::BUCKET_UNREACHABLE;

/// Smaller blobs pass through the coordinator, in one request. An upload to the bucket takes three requests to the
/// coordinator and about ten to S3, one after another. The value is an estimate of where that begins to pay.
const BYTES_MIN: u64 = 4 * 1024 * 1024;

/// The time limit for a probe and for connecting. A firewall that drops packets delays a worker's first large blob by
/// this much.
const PROBE_MAX: Duration = Duration::from_secs(3);

/// The pauses between probes of a bucket that cannot be used.
const PAUSE_FIRST: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_mins(5);

/// How often a request to S3 is tried. S3 expects its clients to retry a 500 or a 503, and without retries one such
/// response would send a whole layer through the coordinator.
const TRIES: u32 = 3;
const RETRY_FIRST: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(1);

/// This worker's way to the bucket.
pub(super) struct Bucket {
    api: Api,
    /// The first large blob starts the first probe, and waits for it.
    first_probe: OnceCell<()>,
    state: Mutex<State>,
}

struct State {
    /// `None` while all blobs pass through the coordinator.
    access: Option<Access>,
    /// When the next probe is due. `None` before the first probe, and while the worker has full access.
    probe_at: Option<Instant>,
    pauses: Backoff,
}

#[derive(Clone)]
struct Access {
    /// The client for S3. Its requests carry neither the worker's token nor its pass.
    client: Client,
    takes_uploads: bool,
}

/// Why a blob has not gone by way of the bucket.
enum Failure {
    /// The coordinator has signed no address, or the blob is gone. This says nothing about the way to the bucket.
    NotOffered(RemoteError),
    /// A request to S3 has failed.
    Bucket(RemoteError),
}

impl Bucket {
    pub(super) fn new(api: Api) -> Self {
        let state = State { access: None, probe_at: None, pauses: Backoff::new(PAUSE_FIRST, PAUSE_MAX) };
        Self { api, first_probe: OnceCell::new(), state: Mutex::new(state) }
    }

    /// Whether a large blob would be uploaded to the bucket now.
    pub(super) async fn takes_uploads(&self) -> bool {
        self.access_for(BYTES_MIN).await.is_some_and(|access| access.takes_uploads)
    }

    /// Probes a bucket that could not be used, if the pause since the last failure is over.
    pub(super) async fn probe_if_due(&self) {
        let is_due = self.state.lock().probe_at.is_some_and(|at| at <= Instant::now());
        if is_due {
            self.probe().await;
        }
    }

    /// The access for a blob of this size, or `None` if the blob is to pass through the coordinator.
    async fn access_for(&self, bytes: u64) -> Option<Access> {
        if bytes < BYTES_MIN {
            return None;
        }
        self.first_probe.get_or_init(|| Box::pin(self.probe())).await;
        self.state.lock().access.clone()
    }

    async fn probe(&self) {
        let probed = async {
            let offer: BucketOffer = ask(self.api.request(reqwest::Method::GET, "bucket")).await?;
            let client = reach(&offer.probe).await.map_err(Failure::Bucket)?;
            Ok(Access { client, takes_uploads: offer.takes_uploads })
        };
        let probed: Result<Access, Failure> = probed.await;
        let is_full = probed.as_ref().is_ok_and(|access| access.takes_uploads);
        match probed {
            Ok(access) => {
                metrics::gauge!(BUCKET_UNREACHABLE).set(0);
                if self.state.lock().access.replace(access).is_none() {
                    tracing::info!("large blobs are moved by way of the coordinator's bucket");
                }
            }
            // The coordinator has no bucket, or its operator has closed the bucket to workers.
            Err(Failure::NotOffered(RemoteError::Missing(_))) => {
                metrics::gauge!(BUCKET_UNREACHABLE).set(0);
                self.state.lock().access = None;
            }
            Err(failure) => self.note(failure),
        }
        let mut state = self.state.lock();
        state.probe_at = (!is_full).then(|| Instant::now() + state.pauses.advance());
    }

    /// Logs a failure, and stops using the bucket if S3 was the cause.
    fn note(&self, failure: Failure) {
        match failure {
            Failure::NotOffered(error) => {
                tracing::debug!(%error, "the coordinator offers no signed address");
                // The coordinator may have been restarted with other settings.
                self.state.lock().probe_at.get_or_insert_with(Instant::now);
            }
            Failure::Bucket(error) => {
                tracing::warn!(%error, "cannot use the bucket, so large blobs pass through the coordinator for now");
                metrics::gauge!(BUCKET_UNREACHABLE).set(1);
                let mut state = self.state.lock();
                if state.access.take().is_some() {
                    state.probe_at = Some(Instant::now() + state.pauses.advance());
                }
            }
        }
    }

    /// Notes that a whole blob has been moved. A successful probe does not shorten the pauses, because a proxy may
    /// pass the probe and refuse every large body.
    fn note_success(&self) {
        self.state.lock().pauses.reset();
    }
}

/// Reads the probe object, and returns the client that has reached it.
async fn reach(probe: &SignedAddress) -> Result<Client, RemoteError> {
    let url = &probe.url.0;
    let client = longshore_protocol::http::for_address(url).map_err(|error| RemoteError::Refused(error.to_string()))?;
    // A redirect would pass the signed address on to another server, as the `Referer`.
    let client = client.redirect(reqwest::redirect::Policy::none()).connect_timeout(PROBE_MAX).build();
    let client = client.map_err(|error| RemoteError::Refused(error.to_string()))?;
    let read = async { collect(http::download(http::send(client.get(url), None).await?)?).await };
    let silent = || RemoteError::transient(format!("S3 did not respond within {} s", PROBE_MAX.as_secs()));
    // The coordinator's address of S3, such as `localhost:9000`, may lead to a different server on this host.
    if timeout(PROBE_MAX, read).await.map_err(|_| silent())?? != PROBE_CONTENT {
        return Err(RemoteError::Refused("the address of S3 leads to a different server".to_owned()));
    }
    Ok(client)
}

/// Sends a request to the coordinator, and reads its JSON response.
async fn ask<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, Failure> {
    let json = async { collect(http::download(http::send(request, None).await?)?).await };
    let json = json.await.map_err(Failure::NotOffered)?;
    // The parser's message is left out, because it may quote a signed address.
    let unreadable = || RemoteError::Refused("the coordinator's response cannot be read".to_owned());
    serde_json::from_slice(&json).map_err(|_| Failure::NotOffered(unreadable()))
}

/// Retries a request that S3 has failed quickly. After a timeout, the coordinator is the quicker way.
async fn with_retries<T, F: Future<Output = Result<T, Failure>>>(mut request: impl FnMut() -> F) -> Result<T, Failure> {
    let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
    for _ in 1..TRIES {
        let began = Instant::now();
        match request().await {
            Err(Failure::Bucket(RemoteError::Transient { .. })) if began.elapsed() < http::SILENCE_MAX => {}
            ended => return ended,
        }
        backoff.wait().await;
    }
    request().await
}
