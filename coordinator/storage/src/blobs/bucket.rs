//! Stores blobs in an S3-compatible bucket, under the same names as in the blob directory.

use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use longshore_protocol::BlobHash;
use longshore_protocol::files::unless_missing;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::buffered::BufWriter;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt as _, PutPayload, RetryConfig};
use tokio::io::{AsyncBufRead, AsyncWriteExt as _};

use super::bucket_http::Connector;
use super::direct::{Direct, PROBE};
use super::listed::{Listed, StoredBlob, name};
use super::multipart::UPLOADS;
use super::unchecked::{Checks, Unchecked};

/// S3 cannot update an object's timestamp, so an empty object with this suffix records when a blob was renewed.
const RENEWED: &str = ".renewed";

/// The suffix of a source blob's second copy. The copy exists because a source cannot be rebuilt if somebody deletes
/// it.
const HELD: &str = ".held";

/// How long a request is retried. This is less than the minute for which workers and clients wait for a response.
const RETRY_FOR: Duration = Duration::from_secs(20);

/// How many parts of one upload are held in memory. Each part has 10 MiB.
const PARTS_MAX: usize = 4;

/// An S3-compatible bucket that stores blobs and log chunks instead of a directory.
#[derive(Clone)]
pub struct Bucket {
    url: String,
    pub(super) store: Arc<dyn ObjectStore>,
    /// The server's settings and the prefix of all names. `None` for a bucket in memory.
    server: Option<Arc<(AmazonS3Builder, Path)>>,
    /// `None` if all blobs of workers pass through the coordinator.
    pub(super) direct: Option<Arc<Direct>>,
    pub(super) checks: Arc<Checks>,
}

/// What a bucket says about an object.
pub(super) struct Object {
    pub(super) meta: ObjectMeta,
    /// Set if a worker has uploaded the object itself.
    pub(super) unchecked: Option<Unchecked>,
}

impl fmt::Debug for Bucket {
    /// Prints only the URL, so that no credentials reach a log (promise 8 in `docs/internals/architecture.md`).
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl Bucket {
    /// The bucket `s3://BUCKET/PREFIX`, with endpoint, region and credentials from the `AWS_*` variables. Sends nothing
    /// yet. The error is a message for the user.
    pub fn from_url(url: &str) -> Result<Self, String> {
        let url = url.trim_end_matches('/');
        let rest = url.strip_prefix("s3://").filter(|rest| !rest.contains(['@', '?', ':']));
        let rest = rest.ok_or("use s3://BUCKET or s3://BUCKET/PREFIX; server and keys go into AWS_* variables")?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let builder = AmazonS3Builder::from_env().with_bucket_name(bucket);
        let is_plain = builder
            .get_config_value(&AmazonS3ConfigKey::Endpoint)
            .is_some_and(|endpoint| endpoint.starts_with("http://"));
        let builder = builder
            .with_allow_http(is_plain)
            .with_retry(RetryConfig { retry_timeout: RETRY_FOR, ..RetryConfig::default() })
            .with_http_connector(Connector::new(!is_plain).map_err(|error| error.to_string())?);
        let store = builder.clone().build().map_err(|error| error.to_string())?;
        // All clients of the server share one provider of credentials, so that temporary ones are fetched only once.
        let server = (builder.with_credentials(Arc::clone(store.credentials())), Path::from(prefix));
        Ok(Self { server: Some(Arc::new(server)), ..Self::of(url, PrefixStore::new(store, prefix)) })
    }

    fn of(url: &str, store: impl ObjectStore) -> Self {
        Self { url: url.to_owned(), store: Arc::new(store), server: None, direct: None, checks: Arc::default() }
    }

    /// Lets workers move large blobs themselves (P38). They reach the server at `endpoint`, or else where the
    /// coordinator does. The error is a message for the user.
    pub fn open_to_workers(self, endpoint: Option<&str>) -> Result<Self, String> {
        let Some((server, prefix)) = self.server.as_deref() else { return Ok(self) };
        let direct = Direct::new(server, prefix.clone(), endpoint).map_err(|error| error.to_string())?;
        Ok(Self { direct: Some(Arc::new(direct)), ..self })
    }

    /// An empty bucket in memory, for tests.
    pub fn in_memory() -> Self {
        Self::of("memory", object_store::memory::InMemory::new())
    }

    /// The bucket's URL, for messages.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Fails if the bucket cannot be listed. A missing bucket would otherwise look like missing blobs.
    pub(super) async fn check(&self) -> io::Result<()> {
        let listed = self.store.list_with_delimiter(None).await;
        listed.map(drop).map_err(|error| io::Error::other(format!("{}: {error}", self.url)))
    }

    /// An object's bytes and size. If a worker has uploaded a blob with the wrong content, the bytes end early with an
    /// error of the kind `InvalidData`.
    pub async fn read(&self, name: &str) -> io::Result<Option<(BoxStream<'static, io::Result<Bytes>>, u64)>> {
        let Some(found) = unless_missing(self.store.get(&name.into()).await.map_err(io::Error::from))? else {
            return Ok(None);
        };
        let bytes = found.meta.size;
        let hash = found.meta.location.filename().and_then(|name| name.parse::<BlobHash>().ok());
        let unchecked = Unchecked::of(&found.attributes);
        let pieces = found.into_stream().map_err(io::Error::from).boxed();
        Ok(Some(match hash.zip(unchecked) {
            Some((hash, unchecked)) => (self.checking(hash, unchecked, pieces), bytes),
            None => (pieces, bytes),
        }))
    }

    /// The bytes of a small object.
    pub(crate) async fn read_whole(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let Some((pieces, _)) = self.read(name).await? else { return Ok(None) };
        Ok(Some(pieces.try_collect::<Vec<_>>().await?.concat()))
    }

    /// Writes an object. Readers do not see the object until it is complete.
    pub async fn write(&self, name: &str, bytes: &mut (dyn AsyncBufRead + Send + Unpin)) -> io::Result<()> {
        let mut object = BufWriter::new(Arc::clone(&self.store), name.into()).with_max_concurrency(PARTS_MAX);
        if let Err(error) = tokio::io::copy_buf(bytes, &mut object).await {
            if let Err(error) = object.abort().await {
                tracing::warn!(name, %error, "cannot abort a failed upload");
            }
            return Err(error);
        }
        object.shutdown().await
    }

    /// The name and size of every object, except for the `.renewed` timestamps, the `.held` copies, and the objects
    /// that only serve the workers' access.
    pub async fn objects(&self) -> io::Result<Vec<(String, u64)>> {
        let all = self.store.list(None).map_ok(|object| (object.location.to_string(), object.size));
        let mut all: Vec<_> = all.try_collect().await?;
        all.retain(|(name, _)| !name.ends_with(RENEWED) && !name.ends_with(HELD));
        all.retain(|(name, _)| name != PROBE && !name.starts_with(UPLOADS));
        Ok(all)
    }

    pub(crate) async fn remove_folder(&self, folder: &str) -> io::Result<()> {
        let names = self.store.list(Some(&folder.into())).map_ok(|object| object.location).boxed();
        Ok(self.store.delete_stream(names).map_ok(drop).try_collect().await?)
    }

    pub(super) async fn head(&self, name: &str) -> io::Result<Option<Object>> {
        let found = self.store.get_opts(&name.into(), GetOptions { head: true, ..GetOptions::default() }).await;
        let found = unless_missing(found.map_err(io::Error::from))?;
        Ok(found.map(|found| Object { unchecked: Unchecked::of(&found.attributes), meta: found.meta }))
    }

    /// Marks a blob as uploaded now.
    pub(super) async fn renew(&self, hash: &BlobHash) -> io::Result<Option<Object>> {
        let Some(found) = self.head(&name(hash)).await? else { return Ok(None) };
        self.store.put(&(name(hash) + RENEWED).into(), PutPayload::new()).await?;
        Ok(Some(found))
    }

    /// Asks the server to make a second copy of a source, unless that copy exists.
    pub(super) async fn hold(&self, hash: &BlobHash) -> io::Result<()> {
        let held = name(hash) + HELD;
        if self.head(&held).await?.is_none() {
            self.store.copy(&name(hash).into(), &held.into()).await?;
        }
        Ok(())
    }

    /// A blob's bytes and size. A blob that was deleted while a run needs it is restored from its second copy.
    pub(super) async fn read_blob(
        &self,
        hash: &BlobHash,
    ) -> io::Result<Option<(BoxStream<'static, io::Result<Bytes>>, u64)>> {
        match self.read(&name(hash)).await? {
            None if self.restore(hash).await?.is_some() => self.read(&name(hash)).await,
            found => Ok(found),
        }
    }

    /// Like [`read_blob`](Self::read_blob), but reads only a range, truncated at the end of the blob.
    pub(super) async fn read_range(&self, hash: &BlobHash, range: Range<u64>) -> io::Result<Option<Vec<u8>>> {
        // The server rejects a range that starts at the end of the object, so look up the size first.
        let Some(found) = self.find_or_restore(hash).await? else { return Ok(None) };
        if !self.is_intact(hash, found.unchecked.as_ref()).await? {
            return Ok(None);
        }
        let range = range.start..range.end.min(found.meta.size);
        if range.is_empty() {
            return Ok(Some(Vec::new()));
        }
        unless_missing(self.store.get_range(&name(hash).into(), range).await.map(Vec::from).map_err(io::Error::from))
    }

    pub(super) async fn find_or_restore(&self, hash: &BlobHash) -> io::Result<Option<Object>> {
        match self.head(&name(hash)).await? {
            None => self.restore(hash).await,
            found => Ok(found),
        }
    }

    /// Restores a deleted blob from its second copy, if there is one.
    async fn restore(&self, hash: &BlobHash) -> io::Result<Option<Object>> {
        let held = name(hash) + HELD;
        let Some(found) = self.head(&held).await? else { return Ok(None) };
        tracing::warn!(blob = %hash, "restoring a source that was deleted while a run needs it");
        self.store.copy(&held.into(), &name(hash).into()).await?;
        Ok(Some(found))
    }

    /// The objects of all blobs. Logs are not listed.
    pub(super) fn list(&self) -> BoxStream<'static, io::Result<Listed>> {
        let bucket = self.clone();
        let objects = futures_util::stream::once(async move {
            let folders = futures_util::stream::iter(bucket.folders().await?);
            Ok::<_, io::Error>(folders.flat_map(move |folder| bucket.list_folder(folder)))
        });
        objects.try_flatten().boxed()
    }

    /// The [folders](super::Blobs::folders) that hold blobs.
    pub(super) async fn folders(&self) -> io::Result<Vec<u8>> {
        let folders = self.store.list_with_delimiter(None).await?.common_prefixes;
        Ok(folders.iter().filter_map(|folder| super::folders::number_of(folder.as_ref())).collect())
    }

    /// The objects of the blobs in one folder.
    pub(super) fn list_folder(&self, folder: u8) -> BoxStream<'static, io::Result<Listed>> {
        let listed = |object: ObjectMeta| {
            let name = object.location.filename()?.trim_end_matches(RENEWED).trim_end_matches(HELD);
            Listed::of(name, object.size, modified_ms(&object))
        };
        let objects = self.store.list(Some(&format!("{folder:02x}").into()));
        objects.try_filter_map(move |object| ready(Ok(listed(object)))).err_into().boxed()
    }

    /// The objects of one blob, without its tenants' marks.
    pub(super) async fn objects_of(&self, hash: &BlobHash) -> io::Result<Vec<Listed>> {
        let mut objects = Vec::new();
        for suffix in ["", RENEWED, HELD] {
            let found = self.head(&(name(hash) + suffix)).await?;
            objects
                .extend(found.and_then(|found| Listed::of(hash.as_str(), found.meta.size, modified_ms(&found.meta))));
        }
        Ok(objects)
    }

    /// Removes a blob unless it was renewed after `before_ms`.
    pub(super) async fn remove(&self, blob: &StoredBlob, before_ms: u64) -> io::Result<()> {
        let own = name(&blob.hash);
        let names: Vec<_> = [own.clone() + RENEWED, own.clone() + HELD, own].into_iter().chain(blob.marks()).collect();
        for name in names {
            match self.head(&name).await? {
                Some(found) if modified_ms(&found.meta) > before_ms => break,
                Some(_) => self.store.delete(&name.into()).await?,
                None => {}
            }
        }
        Ok(())
    }
}

fn modified_ms(object: &ObjectMeta) -> u64 {
    u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0)
}
