//! Uploads a file to the bucket, in parts. The coordinator begins the upload, signs an address for each part, and
//! joins the parts.

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use longshore_engine::scratch::Section;
use longshore_protocol::BlobHash;
use longshore_protocol::bucket::{SignedAddress, UploadRequest, UploadState, UploadedParts};
use reqwest::header::ETAG;
use reqwest::{Client, Method};

use super::{Bucket, Failure, ask, with_retries};
use crate::remote::{Content, RemoteError, http};

/// How many parts are sent at once. One connection to S3 carries about 100 MB/s, and parts are read from the file as
/// they are sent, so they cost little memory.
const PARTS_AT_ONCE: usize = 4;

impl Bucket {
    /// Uploads a whole file as a layer, or as the outputs of a step of the tenant `made_by`. Returns `false` if the
    /// caller has to send the blob to the coordinator.
    pub(in crate::remote) async fn upload(&self, hash: &BlobHash, file: &Section, made_by: Option<&str>) -> bool {
        let Some(access) = self.access_for(file.len()).await.filter(|access| access.takes_uploads) else {
            return false;
        };
        let request = UploadRequest { blob: hash.clone(), bytes: file.len(), made_by: made_by.map(str::to_owned) };
        let ended = match ask(self.api.request(Method::POST, "blobs/uploads").json(&request)).await {
            Ok(UploadState::Open { upload, part_bytes }) => {
                let path = format!("blobs/uploads/{upload}");
                Upload { bucket: self, client: &access.client, path, file, part_bytes: part_bytes.max(1) }.run().await
            }
            ended => ended,
        };
        match ended {
            Ok(UploadState::Stored) => return true,
            Ok(_) => self.note(Failure::NotOffered(RemoteError::Refused("the upload is declined".to_owned()))),
            Err(failure) => self.note(failure),
        }
        false
    }
}

struct Upload<'a> {
    bucket: &'a Bucket,
    client: &'a Client,
    /// The upload's path in the coordinator's API.
    path: String,
    file: &'a Section,
    part_bytes: u64,
}

impl Upload<'_> {
    async fn run(&self) -> Result<UploadState, Failure> {
        let ended = self.send().await;
        if ended.is_ok() {
            self.bucket.note_success();
        } else if let Err(error) = http::send(self.bucket.api.request(Method::DELETE, &self.path), None).await {
            tracing::debug!(%error, "cannot abort an upload; the coordinator removes it after a day");
        }
        ended
    }

    async fn send(&self) -> Result<UploadState, Failure> {
        let parts = stream::iter(0..self.file.len().div_ceil(self.part_bytes));
        let etags = parts.map(|index| with_retries(move || self.send_part(index))).buffered(PARTS_AT_ONCE);
        let parts = UploadedParts { etags: etags.boxed().try_collect().await? };
        ask(self.bucket.api.request(Method::POST, &self.path).json(&parts)).await
    }

    /// Sends one part, and returns its `ETag`. Each try gets a new address, because an upload may take longer than an
    /// address is valid.
    async fn send_part(&self, index: u64) -> Result<String, Failure> {
        let path = format!("{}/parts/{}", self.path, index + 1);
        let SignedAddress { url } = ask(self.bucket.api.request(Method::GET, &path)).await?;
        let start = index * self.part_bytes;
        let part = Content::File(self.file.at(start, self.part_bytes.min(self.file.len() - start)));
        let answer = http::send(self.client.put(url.0), Some(&part)).await;
        let answer = answer.and_then(http::check).map_err(Failure::Bucket)?;
        let missing = || Failure::Bucket(RemoteError::Refused("S3 has returned no ETag for a part".to_owned()));
        http::header(&answer, &ETAG).map(str::to_owned).ok_or_else(missing)
    }
}
