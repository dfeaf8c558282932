//! Tests whether an S3 server has what uploads by workers rely on. Some servers that claim to be compatible ignore
//! `If-None-Match`, and a worker could then replace a blob.

use std::io;
use std::time::Duration;

use object_store::PutPayload;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::multipart::MultipartStore as _;
use object_store::path::Path;
use tokio::sync::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use super::Bucket;
use super::direct::Direct;
use super::multipart::note_name;
use super::unchecked::Unchecked;

/// How long a failed test is believed. The cause may have been an outage, or a permission that was granted since.
const RETEST_AFTER: Duration = Duration::from_mins(5);

/// What is known about a server's support for uploads by workers.
pub(super) struct UploadSupport(Mutex<Verdict>);

#[derive(Clone, Copy)]
enum Verdict {
    Untested,
    Supported,
    FailedAt(Instant),
    /// The operator wants a checksum with each part, and a worker sends none.
    NeedsChecksums,
}

impl UploadSupport {
    pub(super) fn of(server: &AmazonS3Builder) -> Self {
        let needs_checksums = server.get_config_value(&AmazonS3ConfigKey::Checksum).is_some();
        Self(Mutex::new(if needs_checksums { Verdict::NeedsChecksums } else { Verdict::Untested }))
    }
}

impl Direct {
    /// Whether workers may upload to the bucket. The first call tests the server.
    pub(super) async fn takes_uploads(&self, bucket: &Bucket) -> bool {
        let mut verdict = self.support.0.lock().await;
        match *verdict {
            Verdict::Supported => return true,
            Verdict::NeedsChecksums => return false,
            Verdict::FailedAt(at) if at.elapsed() < RETEST_AFTER => return false,
            Verdict::Untested | Verdict::FailedAt(_) => {}
        }
        // If this coordinator dies during the test, the object is removed with the abandoned uploads.
        let name = note_name(Uuid::now_v7());
        let tested = self.test(bucket, &name).await;
        if let Err(error) = bucket.delete(&name).await {
            tracing::debug!(%error, "cannot remove the object that tested the bucket");
        }
        if let Err(error) = &tested {
            tracing::warn!(%error, "workers cannot upload to the bucket, so their uploads pass through the coordinator");
        }
        *verdict = if tested.is_ok() { Verdict::Supported } else { Verdict::FailedAt(Instant::now()) };
        tested.is_ok()
    }

    /// Uploads an object twice. The first upload must remain, with the metadata that says that nobody has checked it.
    async fn test(&self, bucket: &Bucket, name: &str) -> io::Result<()> {
        let path = Path::from(name);
        let [first, second] = [(); 2].map(|()| Unchecked { upload: Uuid::new_v4().to_string() });
        self.upload_sample(&path, &first).await?;
        match self.upload_sample(&path, &second).await {
            Err(object_store::Error::Precondition { .. } | object_store::Error::AlreadyExists { .. }) => {}
            Err(error) => return Err(error.into()),
            Ok(()) => return Err(io::Error::other("the server ignores If-None-Match when it completes an upload")),
        }
        let found = bucket.head(name).await?.and_then(|object| object.unchecked);
        if found == Some(first) { Ok(()) } else { Err(io::Error::other("the server drops an upload's metadata")) }
    }

    async fn upload_sample(&self, path: &Path, unchecked: &Unchecked) -> object_store::Result<()> {
        let id = self.starting.create_multipart_opts(path, unchecked.attributes().into()).await?;
        let completed = async {
            let content = PutPayload::from(unchecked.upload.clone());
            let part = self.starting.put_part(path, &id, 0, content).await?;
            self.completing.complete_multipart(path, &id, vec![part]).await.map(drop)
        };
        let completed = completed.await;
        if completed.is_err()
            && let Err(error) = self.starting.abort_multipart(path, &id).await
        {
            tracing::debug!(%error, "cannot abort the upload that tested the bucket");
        }
        completed
    }
}
