//! Gives workers direct access to the bucket, by signed addresses (P38,
//! `docs/internals/decisions/signed-addresses.md`). [`multipart`](super::multipart) has the uploads.

use std::io;
use std::time::Duration;

use http::header::IF_NONE_MATCH;
use http::{HeaderMap, HeaderValue, Method};
use jiff::Timestamp;
use longshore_protocol::BlobHash;
use longshore_protocol::bucket::{BucketOffer, PROBE_CONTENT, SignedAddress};
use longshore_protocol::secret::SecretValue;
use object_store::ClientOptions;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::signer::Signer as _;
use tokio::time::Instant;

use super::listed::name;
use super::presign::{Allowed, presign};
use super::support::UploadSupport;
use super::{BlobError, Blobs, Bucket};

/// The object that a worker reads to find out whether it reaches the bucket.
pub(super) const PROBE: &str = "probe";

/// How long an address is valid. A worker uses it at once, and S3 checks the time only when a request begins. So this
/// only has to cover a difference between the clocks of the coordinator and of S3.
const ADDRESS_LIFETIME: Duration = Duration::from_mins(10);

/// The region that `object_store` signs for if none is set.
const DEFAULT_REGION: &str = "us-east-1";

/// What a coordinator needs to let workers use its bucket.
pub(super) struct Direct {
    /// Starts and aborts multipart uploads.
    pub(super) starting: PrefixStore<AmazonS3>,
    /// Completes multipart uploads with `If-None-Match: *`, so that an upload never replaces an object.
    pub(super) completing: PrefixStore<AmazonS3>,
    pub(super) support: UploadSupport,
    /// When this coordinator last looked for abandoned uploads.
    pub(super) swept_at: parking_lot::Mutex<Instant>,
    /// The bucket as workers reach it. No request is sent to it.
    public: AmazonS3,
    prefix: Path,
    region: String,
}

/// One part of a multipart upload.
pub(super) struct Part<'a> {
    /// The id that S3 has given the upload.
    pub(super) multipart: &'a str,
    /// The first part has the number 1.
    pub(super) number: u64,
    pub(super) bytes: u64,
}

impl Direct {
    /// `server` is the coordinator's own way to the bucket. Workers use the same one, unless they have an `endpoint`.
    pub(super) fn new(server: &AmazonS3Builder, prefix: Path, endpoint: Option<&str>) -> object_store::Result<Self> {
        let if_absent = HeaderMap::from_iter([(IF_NONE_MATCH, HeaderValue::from_static("*"))]);
        let completing = server.clone().with_client_options(ClientOptions::new().with_default_headers(if_absent));
        let public = match endpoint {
            Some(endpoint) => server.clone().with_config(AmazonS3ConfigKey::S3Endpoint, endpoint),
            None => server.clone(),
        };
        Ok(Self {
            starting: PrefixStore::new(server.clone().build()?, prefix.clone()),
            completing: PrefixStore::new(completing.build()?, prefix.clone()),
            support: UploadSupport::of(server),
            swept_at: parking_lot::Mutex::new(Instant::now()),
            public: public.build()?,
            prefix,
            region: server.get_config_value(&AmazonS3ConfigKey::Region).unwrap_or_else(|| DEFAULT_REGION.to_owned()),
        })
    }

    /// Signs the upload of a part of an object, or else the download of the object.
    pub(super) async fn sign(&self, name: &str, part: Option<Part<'_>>) -> io::Result<SignedAddress> {
        let path: Path = self.prefix.parts().chain(Path::from(name).parts()).collect();
        // `object_store` knows the many forms of a bucket's URL, and reveals the right one only as a signed URL.
        let object = self.public.signed_url(Method::GET, &path, ADDRESS_LIFETIME).await?;
        let credential = self.public.credentials().get_credential().await?;
        let download = Allowed {
            method: Method::GET,
            object: &object,
            query: &[],
            body_bytes: None,
            from: Timestamp::now(),
            lifetime: ADDRESS_LIFETIME,
        };
        let url = match part {
            Some(Part { multipart, number, bytes }) => {
                let number = number.to_string();
                let query = [("partNumber", number.as_str()), ("uploadId", multipart)];
                let upload = Allowed { method: Method::PUT, query: &query, body_bytes: Some(bytes), ..download };
                presign(&upload, &credential, &self.region)
            }
            None => presign(&download, &credential, &self.region),
        };
        Ok(SignedAddress { url: SecretValue(url) })
    }
}

impl Blobs {
    /// What workers may do with the bucket, or `None` if their blobs must pass through the coordinator.
    pub async fn offer(&self) -> Result<Option<BucketOffer>, BlobError> {
        let Some((bucket, direct)) = self.direct() else { return Ok(None) };
        if bucket.head(PROBE).await?.is_none() {
            bucket.write(PROBE, &mut PROBE_CONTENT.as_bytes()).await?;
        }
        let takes_uploads = direct.takes_uploads(bucket).await;
        Ok(Some(BucketOffer { probe: direct.sign(PROBE, None).await?, takes_uploads }))
    }

    /// The address from which a worker can download a blob, or `None` if the bucket does not offer the blob. The worker
    /// checks the hash.
    pub async fn download_address(&self, hash: &BlobHash) -> Result<Option<SignedAddress>, BlobError> {
        let Some((bucket, direct)) = self.direct() else { return Ok(None) };
        if bucket.find_or_restore(hash).await?.is_none() {
            return Ok(None);
        }
        Ok(Some(direct.sign(&name(hash), None).await?))
    }

    pub(super) fn direct(&self) -> Option<(&Bucket, &Direct)> {
        let bucket = self.bucket.as_ref()?;
        Some((bucket, bucket.direct.as_deref()?))
    }
}
