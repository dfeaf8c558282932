//! The coordinator's blob store, over HTTP or in its directory.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use futures_util::{StreamExt as _, TryStreamExt as _};
use longshore_engine::scratch::Section;
use longshore_protocol::BlobHash;
use longshore_protocol::process::{blocking, wall_ms, watch};
use longshore_protocol::secret::SecretValue;
use reqwest::{Method, RequestBuilder, Response, StatusCode};

use super::api::Api;
use super::bucket::Bucket;
use super::dir::{open_intact, write};
use super::pass::Pass;
use super::{Content, Download, RemoteError, Upload, http};
use crate::config::{BlobSource, Relay};
use crate::error::WorkerError;
use crate::metrics::TOKEN_REFUSED;

/// The directory of unfinished uploads. The coordinator removes those that a killed process left.
const INCOMING: &str = "incoming";

/// The directory with a second hard link to each source blob, in case somebody deletes the blob's main file.
const HELD: &str = "held";

/// A client for the blob store, in which blobs are named by their blake3 hash.
pub(crate) struct BlobStore {
    way: Way,
    /// Whether the coordinator refuses our token. Every step that needs a blob would fail.
    pub(crate) refused: watch::Sender<bool>,
    /// The worker's proof of identity (P33). `None` if the worker has no HTTP address for a coordinator.
    pub(crate) pass: Option<Pass>,
}

/// How the store is reached.
enum Way {
    Dir(PathBuf),
    Http { api: Api, bucket: Arc<Bucket> },
}

/// How one blob is reached.
enum Place {
    File { path: PathBuf, incoming: PathBuf },
    Request(Box<RequestBuilder>),
}

/// The result of uploading a step's outputs to the store.
pub(crate) enum Stored {
    Whole,
    /// The store does not accept a blob of this size.
    TooLarge,
}

impl BlobStore {
    pub(crate) fn new(source: BlobSource, relay: Option<Relay>) -> Result<Self, WorkerError> {
        let coordinator = match source.clone() {
            BlobSource::Http { coordinator, token } => Some(Relay { url: coordinator, token: token.map(SecretValue) }),
            BlobSource::Dir(_) => relay,
        };
        let address = coordinator.as_ref().map_or("", |coordinator| &coordinator.url);
        let unusable = |reason: String| WorkerError::Blobs { reason };
        let client = longshore_protocol::http::for_address(address).map_err(|error| unusable(error.to_string()))?;
        // Do not follow redirects. The coordinator never redirects. Following a redirect would send the token to
        // another server.
        let client = client.redirect(reqwest::redirect::Policy::none()).connect_timeout(http::CONNECT_MAX).build();
        let client = client.map_err(|error| unusable(error.to_string()))?;
        let api = coordinator.map(|coordinator| {
            let pass = Pass::new(client.clone(), coordinator.clone());
            Api { client, coordinator, pass }
        });
        let pass = api.as_ref().map(|api| api.pass.clone());
        let way = match source {
            BlobSource::Dir(dir) => Way::Dir(dir),
            BlobSource::Http { .. } => {
                let api = api.expect("this source names a coordinator");
                Way::Http { bucket: Arc::new(Bucket::new(api.clone())), api }
            }
        };
        Ok(Self { way, refused: watch::Sender::new(false), pass })
    }

    /// Checks whether the coordinator accepts the worker's token. If no coordinator answers, [`refused`](Self::refused)
    /// stays as it is.
    pub(crate) async fn check_token(&self) {
        let Way::Http { api, .. } = &self.way else { return };
        // Skip the check for a worker that has no token and was never refused. It might be intended for steps that need
        // no blobs.
        if api.coordinator.token.is_none() && !*self.refused.borrow() {
            return;
        }
        // Request an invalid hash on purpose. Every version of the coordinator checks the token first, and then rejects
        // the hash without looking at any blob.
        let answer = self.send(api.request(Method::GET, "blobs/-"), None).await;
        if answer.is_ok_and(|answer| answer.status() == StatusCode::BAD_REQUEST) {
            self.set_refused(false);
        }
    }

    /// Whether the worker has a token that is not known to be refused.
    pub(crate) fn can_get_pass(&self) -> bool {
        matches!(&self.way, Way::Http { api, .. } if api.coordinator.token.is_some()) && !*self.refused.borrow()
    }

    async fn send(&self, request: RequestBuilder, content: Option<&Content>) -> Result<Response, RemoteError> {
        let answer = http::send(request, content).await?;
        if matches!(answer.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            self.set_refused(true);
        }
        Ok(answer)
    }

    fn set_refused(&self, refused: bool) {
        if !self.refused.send_if_modified(|known| std::mem::replace(known, refused) != refused) {
            return;
        }
        metrics::gauge!(TOKEN_REFUSED).set(f64::from(u8::from(refused)));
        if refused {
            tracing::error!(
                "the coordinator refuses this worker's token; no jobs are claimed until the token is accepted"
            );
        } else {
            tracing::info!("the coordinator accepts this worker's token again");
        }
    }

    /// Whether the store has this blob of a snapshot. If it does, the check also postpones the blob's expiry.
    pub(crate) async fn has(&self, hash: &BlobHash) -> Result<bool, RemoteError> {
        match self.place(Method::HEAD, hash) {
            Place::Request(request) => http::exists(self.send(request.query(&[("layer", true)]), None).await?),
            Place::File { path, .. } => {
                let now = UNIX_EPOCH + Duration::from_millis(wall_ms());
                Ok(blocking(move || File::open(path)?.set_modified(now)).await.is_ok())
            }
        }
    }

    /// Like [`get`](Self::get), but a large blob comes straight from the bucket if possible (P38).
    pub(crate) async fn get_sized(&self, hash: &BlobHash, bytes: u64) -> Result<Download, RemoteError> {
        if let Way::Http { bucket, .. } = &self.way
            && let Some(download) = Box::pin(bucket.download(hash, bytes)).await
        {
            return Ok(download);
        }
        self.get(hash).await
    }

    /// Opens a blob for reading. The caller checks the hash.
    pub(crate) async fn get(&self, hash: &BlobHash) -> Result<Download, RemoteError> {
        match self.place(Method::GET, hash) {
            Place::Request(request) => http::download(self.send(*request, None).await?),
            Place::File { path, incoming } => {
                let held = incoming.with_file_name(HELD).join(hash.as_str());
                let file =
                    blocking(move || Section::of(File::open(path).or_else(|error| File::open(held).or(Err(error)))?))
                        .await?;
                Ok(file.chunks().err_into().boxed())
            }
        }
    }

    /// Uploads one blob of a snapshot. The store may refuse the blob if it is low on space.
    pub(crate) async fn put(&self, hash: &BlobHash, content: &Content) -> Result<(), RemoteError> {
        if self.put_in_bucket(hash, content, None).await {
            return Ok(());
        }
        match self.place(Method::PUT, hash) {
            Place::Request(request) => {
                http::check(self.send(request.query(&[("layer", true)]), Some(content)).await?).map(drop)
            }
            Place::File { path, incoming } => {
                let content = content.clone();
                Ok(blocking(move || write(&incoming, &path, content)).await?)
            }
        }
    }

    /// Uploads the outputs of a step. The store syncs them to disk before this returns, because lost outputs could not
    /// be uploaded again.
    pub(crate) async fn put_outputs(
        &self,
        tenant: &str,
        hash: &BlobHash,
        content: Content,
    ) -> Result<Stored, RemoteError> {
        if self.put_in_bucket(hash, &content, Some(tenant)).await {
            return Ok(Stored::Whole);
        }
        match self.place(Method::PUT, hash) {
            Place::Request(request) => match self.send(request.query(&[("made_by", tenant)]), Some(&content)).await? {
                answer if answer.status() == StatusCode::PAYLOAD_TOO_LARGE => Ok(Stored::TooLarge),
                answer => http::check(answer).map(|_| Stored::Whole),
            },
            Place::File { path, incoming } => {
                Ok(blocking(move || write(&incoming, &path, content)).await.map(|()| Stored::Whole)?)
            }
        }
    }

    /// Sends a large file straight to the bucket if possible (P38), and returns whether the blob is stored. Summaries
    /// and test reports are in memory and never go that way, because the coordinator reads them before it has seen all
    /// of their bytes.
    async fn put_in_bucket(&self, hash: &BlobHash, content: &Content, made_by: Option<&str>) -> bool {
        let (Way::Http { bucket, .. }, Content::File(file)) = (&self.way, content) else { return false };
        Box::pin(bucket.upload(hash, file, made_by)).await
    }

    /// Whether [`put`](Self::put) would send a large file straight to the bucket.
    pub(crate) async fn has_bucket_for_uploads(&self) -> bool {
        let Way::Http { bucket, .. } = &self.way else { return false };
        bucket.takes_uploads().await
    }

    /// Finds out whether a bucket that could not be used can be used now. Does nothing soon after a failure.
    pub(crate) async fn probe_bucket(&self) {
        if let Way::Http { bucket, .. } = &self.way {
            bucket.probe_if_due().await;
        }
    }

    /// Whether [`post`](Self::post) can be used. It cannot if the store is a local directory, which needs a blob's name
    /// in advance.
    pub(crate) fn takes_streams(&self) -> bool {
        matches!(self.way, Way::Http { .. })
    }

    /// Uploads a layer, which the coordinator stores under the hash of what arrives.
    pub(crate) async fn post(&self, bytes: Upload) -> Result<(), RemoteError> {
        let Way::Http { api, .. } = &self.way else {
            return Err(RemoteError::Refused("a blob directory takes no streams".to_owned()));
        };
        let request = api.request(Method::POST, "blobs/layers");
        http::check(http::upload(request, bytes).await?).map(drop)
    }

    /// Makes the store check a blob and drop it if it is damaged, so that the next upload replaces it. Returns whether
    /// the store still has it.
    pub(crate) async fn verify(&self, hash: &BlobHash) -> Result<bool, RemoteError> {
        match self.place(Method::GET, hash) {
            Place::Request(request) => http::exists(self.send(request.query(&[("verify", true)]), None).await?),
            Place::File { path, .. } => {
                let hash = hash.clone();
                Ok(blocking(move || open_intact(&path, &hash)).await.is_some())
            }
        }
    }

    fn place(&self, method: Method, hash: &BlobHash) -> Place {
        match &self.way {
            Way::Dir(dir) => {
                Place::File { path: dir.join(&hash.as_str()[..2]).join(hash.as_str()), incoming: dir.join(INCOMING) }
            }
            Way::Http { api, .. } => Place::Request(Box::new(api.request(method, &format!("blobs/{hash}")))),
        }
    }
}
