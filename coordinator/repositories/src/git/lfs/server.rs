//! Downloads objects by the batch API of Git LFS, or copies them from a repository on this machine.
//!
//! Only the remote's address and the server's responses decide where requests go. The token goes to the server's origin
//! alone.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use longshore_protocol::http::{first_cause, is_loopback, plain, with_tls};
use longshore_protocol::process::blocking;
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName};
use reqwest::{Client, RequestBuilder, Response, Url};
use serde::Deserialize;
use serde_json::json;
use tokio_util::io::ReaderStream;

use super::pointer::{Failures, Pointer};
use super::store::Store;
use crate::git::address::Transport;
use crate::git::certificates::trusted_by_git;
use crate::git::command::{Git, GitError, REMOTE_MAX, Remote};

const MEDIA_TYPE: &str = "application/vnd.git-lfs+json";

/// The batch size and the number of parallel downloads. Both are the defaults of `git-lfs`, which servers expect.
const OBJECTS_PER_BATCH: usize = 100;
const DOWNLOADS_AT_ONCE: usize = 8;

/// The size limit for a batch response, which allows a signed URL of several kilobytes for each object.
const ANSWER_BYTES_MAX: usize = 4 << 20;

/// A download fails after this time without data, as a git command does.
const SILENCE_MAX: Duration = Duration::from_mins(2);

const NOT_THERE: &str = "the repository's own server does not have it";

/// A URL, and the HTTP headers that must be sent with a request to it.
#[derive(Deserialize)]
struct Link {
    href: String,
    header: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
struct Batch {
    objects: Vec<Object>,
}

#[derive(Deserialize)]
struct Object {
    oid: String,
    /// Set if the link needs no further credentials.
    authenticated: Option<bool>,
    actions: Option<Actions>,
}

#[derive(Deserialize)]
struct Actions {
    download: Option<Link>,
}

struct Server {
    client: Client,
    batch_url: Url,
    headers: HeaderMap,
}

/// Adds objects to the store. [`GitError::Unavailable`] means that a later try may succeed.
pub(super) async fn download(remote: &Remote, pointers: &[Pointer], store: &Store) -> Result<Failures, GitError> {
    let mut failures = Failures::new();
    for batch in pointers.chunks(OBJECTS_PER_BATCH) {
        let results = match remote.address.transport() {
            Transport::Local(dir) => copy_all(&dir, batch, store).await,
            Transport::Web => Server::at(&web_link(remote)).await?.download_all(batch, store).await?,
            // Authenticate again for each batch, because the credentials expire.
            Transport::Ssh { login, path } => {
                Server::at(&ssh_link(&login, &path).await?).await?.download_all(batch, store).await?
            }
            Transport::Daemon => return Err(GitError::Failed("an address with git:// has no Git LFS".to_owned())),
        };
        for (pointer, result) in batch.iter().zip(results) {
            match result {
                Err(GitError::Failed(reason)) => drop(failures.insert(pointer.clone(), reason)),
                other => other?,
            }
        }
    }
    Ok(failures)
}

async fn copy_all(repository: &Path, pointers: &[Pointer], store: &Store) -> Vec<Result<(), GitError>> {
    let mut results = Vec::new();
    for pointer in pointers {
        let name = format!("lfs/objects/{}/{}/{}", &pointer.oid[..2], &pointer.oid[2..4], pointer.oid);
        let git_dir = Some(repository.join(".git")).filter(|dir| dir.is_dir());
        results.push(match tokio::fs::File::open(git_dir.as_deref().unwrap_or(repository).join(name)).await {
            Ok(file) => store.add(pointer, ReaderStream::with_capacity(file, 1 << 20).err_into()).await,
            Err(error) => Err(GitError::Failed(format!("the remote's copy cannot be read: {error}"))),
        });
    }
    results
}

fn web_link(remote: &Remote) -> Link {
    let header = remote.authorization.as_ref().map(|value| [(AUTHORIZATION.to_string(), value.0.clone())].into());
    Link { href: format!("{}.git/info/lfs", remote.address.url().trim_end_matches(".git")), header }
}

async fn ssh_link(login: &str, path: &str) -> Result<Link, GitError> {
    // Prevent shell injection: the path may come from `.gitmodules`, and a shell on the server may interpret it.
    if !path.chars().all(|c| c.is_alphanumeric() || "/._-~+@".contains(c)) {
        return Err(GitError::Failed("the repository's path has characters that are not sent over ssh".to_owned()));
    }
    let ask = Git::ssh().args([login, &format!("git-lfs-authenticate {path} download")]);
    serde_json::from_slice(&ask.at_most(ANSWER_BYTES_MAX as u64).output().await?).map_err(|_| malformed())
}

impl Server {
    async fn at(link: &Link) -> Result<Self, GitError> {
        let batch_url = format!("{}/objects/batch", link.href.trim_end_matches('/'));
        let batch_url = Url::parse(&batch_url).map_err(|_| malformed())?;
        // Enable TLS even for a plain HTTP server, which might keep its objects in a bucket with TLS. Fall back to a
        // client without TLS if this system has no CA certificates.
        let builder = blocking(|| with_tls(&trusted_by_git()).unwrap_or_else(|_| plain())).await;
        let builder = if is_loopback(&batch_url) { builder.no_proxy() } else { builder };
        let builder = builder.user_agent(concat!("git-lfs/3 (longshore ", env!("CARGO_PKG_VERSION"), ")"));
        // Following redirects is safe, because the client drops `Authorization` when a redirect leads to another host
        // or port.
        let client = builder.referer(false).read_timeout(SILENCE_MAX).timeout(REMOTE_MAX).build().map_err(outage)?;
        Ok(Self { client, batch_url, headers: link.headers()? })
    }

    /// Downloads one batch of objects, and returns a result for each pointer.
    async fn download_all(&self, pointers: &[Pointer], store: &Store) -> Result<Vec<Result<(), GitError>>, GitError> {
        let body = json!({"operation": "download", "transfers": ["basic"], "objects": pointers});
        let request =
            self.client.post(self.batch_url.clone()).header(ACCEPT, MEDIA_TYPE).header(CONTENT_TYPE, MEDIA_TYPE);
        let mut response = send(request.headers(self.headers.clone()).body(body.to_string())).await?;
        let mut answer = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(outage)? {
            answer.extend_from_slice(&chunk);
            if answer.len() > ANSWER_BYTES_MAX {
                return Err(malformed());
            }
        }
        let batch: Batch = serde_json::from_slice(&answer).map_err(|_| malformed())?;
        let downloads: Vec<_> = pointers.iter().map(|pointer| self.download_one(pointer, &batch, store)).collect();
        // Stop at the first sign of an outage. Otherwise each download would wait for its own timeout, and delay the
        // repository.
        let until_outage = |result| match result {
            Err(outage @ GitError::Unavailable(_)) => Err(outage),
            other => Ok(other),
        };
        stream::iter(downloads).buffered(DOWNLOADS_AT_ONCE).map(until_outage).try_collect().await
    }

    async fn download_one(&self, pointer: &Pointer, batch: &Batch, store: &Store) -> Result<(), GitError> {
        let mut answers = batch.objects.iter().filter(|object| object.oid == pointer.oid);
        let found = answers.find_map(|object| Some((object, object.actions.as_ref()?.download.as_ref()?)));
        let (object, link) = found.ok_or_else(|| GitError::Failed(NOT_THERE.to_owned()))?;
        let url = Url::parse(&link.href).map_err(|_| malformed())?;
        let mut headers = link.headers()?;
        if url.origin() == self.batch_url.origin()
            && object.authenticated != Some(true)
            && let Some(own) = self.headers.get(AUTHORIZATION)
        {
            headers.entry(AUTHORIZATION).or_insert_with(|| own.clone());
        }
        let response = send(self.client.get(url).headers(headers)).await?;
        store.add(pointer, response.bytes_stream().map_err(outage).boxed()).await
    }
}

impl Link {
    fn headers(&self) -> Result<HeaderMap, GitError> {
        let parse = |(name, value): (&String, &String)| Some((name.parse::<HeaderName>().ok()?, value.parse().ok()?));
        self.header.iter().flatten().map(parse).collect::<Option<_>>().ok_or_else(malformed)
    }
}

async fn send(request: RequestBuilder) -> Result<Response, GitError> {
    let response = request.send().await.map_err(outage)?;
    let reason = format!("the server answers {}", response.status());
    match response.status().as_u16() {
        200 => Ok(response),
        408 | 429 | 500 | 502..=504 => Err(GitError::Unavailable(reason)),
        _ => Err(GitError::Failed(reason)),
    }
}

/// Converts a network error. The message omits the URL, which may contain a signature.
fn outage(error: reqwest::Error) -> GitError {
    GitError::Unavailable(format!("the server cannot be reached: {}", first_cause(&error.without_url())))
}

fn malformed() -> GitError {
    GitError::Failed("the server's response is not a valid Git LFS response".to_owned())
}
