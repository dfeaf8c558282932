//! The uploads that workers send straight to the bucket (P38).
//!
//! Each is a multipart upload, which a coordinator starts and completes. The worker gets an address for each part, and
//! none with which it could create or replace an object. A small *note* in the bucket describes each open upload, so
//! that any coordinator can continue the upload, or abort it once it is abandoned.

use std::io;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use longshore_protocol::bucket::{SignedAddress, UploadRequest, UploadState};
use longshore_protocol::files::unless_missing;
use longshore_protocol::process::{spawn, wall_ms};
use object_store::ObjectStoreExt as _;
use object_store::multipart::{MultipartStore as _, PartId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use uuid::Uuid;

use super::direct::{Direct, Part};
use super::incoming::ABANDONED;
use super::listed::{mark, name};
use super::unchecked::Unchecked;
use super::{BlobError, Blobs, Bucket};

/// The folder of the notes. A note's name is its upload's id, a UUID of version 7, which says when the upload began.
pub(super) const UPLOADS: &str = "uploads";

/// The size of a part. A failed part is sent again as a whole, and each part costs the coordinator one request.
const PART_BYTES: u64 = 32 * 1024 * 1024;

/// The size limit for a layer. The restore of a backup must be able to write the layer again, and [`Bucket::write`]
/// reaches S3's limit of 10,000 parts at 97 GiB.
const LAYER_BYTES_MAX: u64 = 64 * 1024 * 1024 * 1024;

/// How often a coordinator that starts uploads looks for abandoned ones. S3 charges for their parts, also in a fleet
/// that never cleans up.
const SWEEP_EVERY: Duration = Duration::from_hours(1);

/// Describes an open upload.
#[derive(Serialize, Deserialize)]
struct Note {
    #[serde(flatten)]
    request: UploadRequest,
    /// The id that S3 has given the upload.
    multipart: String,
    part_bytes: u64,
}

/// An upload that has ended.
#[derive(Debug)]
pub struct EndedUpload {
    /// What the worker wanted to upload.
    pub request: UploadRequest,
    /// Whether the upload has become the blob. It has not if another upload was quicker, or if its size is wrong.
    pub is_stored: bool,
}

impl Blobs {
    /// Starts an upload, or declines it if workers cannot upload to the bucket. A layer may exceed
    /// [`bytes_max`](Self::bytes_max), because it does not pass through the coordinator's disk.
    pub async fn begin_upload(&self, request: UploadRequest) -> Result<UploadState, BlobError> {
        let Some((bucket, direct)) = self.direct() else { return Ok(UploadState::Declined) };
        if request.made_by.is_some() {
            self.check_size(request.bytes)?;
        }
        if request.bytes > LAYER_BYTES_MAX {
            return Err(BlobError::TooLarge { bytes_max: LAYER_BYTES_MAX });
        }
        if request.bytes == 0 || !direct.takes_uploads(bucket).await {
            return Ok(UploadState::Declined);
        }
        sweep_if_due(bucket, direct);

        let upload = Uuid::now_v7();
        let options = Unchecked { upload: upload.to_string() }.attributes().into();
        let path = name(&request.blob).into();
        let multipart = direct.starting.create_multipart_opts(&path, options).await.map_err(io::Error::from)?;
        // No address is signed without the note, so an upload that no sweep can find has no parts.
        let note = serde_json::to_vec(&Note { request, multipart, part_bytes: PART_BYTES }).map_err(io::Error::from)?;
        bucket.write(&note_name(upload), &mut note.as_slice()).await?;
        Ok(UploadState::Open { upload: upload.to_string(), part_bytes: PART_BYTES })
    }

    /// The address for one part, which takes exactly that part's size. The first part has the number 1. Returns `None`
    /// if there is no such upload or part.
    pub async fn part_address(&self, upload: Uuid, number: u64) -> Result<Option<SignedAddress>, BlobError> {
        let Some((bucket, direct)) = self.direct() else { return Ok(None) };
        let Some(note) = Note::read(bucket, &note_name(upload)).await? else { return Ok(None) };
        let Some(bytes) = note.bytes_of_part(number) else { return Ok(None) };
        let part = Part { multipart: &note.multipart, number, bytes };
        Ok(Some(direct.sign(&name(&note.request.blob), Some(part)).await?))
    }

    /// Joins the parts with these `etags` to a blob, unless the blob exists. Afterwards the upload's addresses are
    /// useless. Returns `None` if there is no such upload.
    pub async fn complete_upload(&self, upload: Uuid, etags: Vec<String>) -> Result<Option<EndedUpload>, BlobError> {
        let Some((bucket, direct)) = self.direct() else { return Ok(None) };
        let Some(note) = Note::read(bucket, &note_name(upload)).await? else { return Ok(None) };
        let is_whole = etags.len() as u64 == note.request.bytes.div_ceil(note.part_bytes);
        let is_stored = is_whole && join_parts(bucket, direct, upload, &note, etags).await?;
        if is_stored {
            // S3 dates the object from the start of the upload, but the blob must be kept from now on (P27).
            self.renew(&note.request.blob).await?;
            if let Some(tenant) = &note.request.made_by {
                bucket.write(&mark(&note.request.blob, tenant), &mut upload.to_string().as_bytes()).await?;
            }
            bucket.delete(&note_name(upload)).await?;
        } else {
            abort(bucket, direct, &note_name(upload)).await?;
        }
        Ok(Some(EndedUpload { request: note.request, is_stored }))
    }

    /// Removes an upload with its parts, if it is still open.
    pub async fn abort_upload(&self, upload: Uuid) -> Result<(), BlobError> {
        let Some((bucket, direct)) = self.direct() else { return Ok(()) };
        Ok(abort(bucket, direct, &note_name(upload)).await?)
    }
}

impl Note {
    /// Returns `None` also for an object that is no note, such as one that has tested the bucket.
    async fn read(bucket: &Bucket, name: &str) -> io::Result<Option<Self>> {
        Ok(bucket.read_whole(name).await?.and_then(|json| serde_json::from_slice(&json).ok()))
    }

    fn bytes_of_part(&self, number: u64) -> Option<u64> {
        let start = number.checked_sub(1)?.checked_mul(self.part_bytes)?;
        Some(self.request.bytes.checked_sub(start)?.min(self.part_bytes)).filter(|bytes| *bytes > 0)
    }
}

pub(super) fn note_name(upload: Uuid) -> String {
    format!("{UPLOADS}/{upload}")
}

fn age_of(upload: &str) -> Option<Duration> {
    let (began_secs, _) = upload.parse::<Uuid>().ok()?.get_timestamp()?.to_unix();
    Duration::from_millis(wall_ms()).checked_sub(Duration::from_secs(began_secs))
}

/// Completes the multipart upload, and returns whether it has become the blob.
async fn join_parts(
    bucket: &Bucket,
    direct: &Direct,
    upload: Uuid,
    note: &Note,
    etags: Vec<String>,
) -> io::Result<bool> {
    let name = name(&note.request.blob);
    let parts = etags.into_iter().map(|content_id| PartId { content_id }).collect();
    let completed = direct.completing.complete_multipart(&name.as_str().into(), &note.multipart, parts).await;
    // The object says who has won. The response does not, because a request that was retried fails if its first try
    // has succeeded.
    let Some(object) = bucket.head(&name).await? else { return Ok(completed.map(|_| false)?) };
    let Some(unchecked) = object.unchecked.filter(|found| found.upload == upload.to_string()) else { return Ok(false) };
    // Only a server that ignores the signed size of a part can have an object of another size.
    if object.meta.size != note.request.bytes {
        bucket.discard(&note.request.blob, &unchecked).await?;
        return Ok(false);
    }
    Ok(true)
}

/// Aborts the upload that a note describes. The note is deleted last, so that a sweep can try again.
async fn abort(bucket: &Bucket, direct: &Direct, note_name: &str) -> io::Result<()> {
    if let Some(note) = Note::read(bucket, note_name).await? {
        let aborted = direct.starting.abort_multipart(&name(&note.request.blob).into(), &note.multipart).await;
        unless_missing(aborted.map_err(io::Error::from))?;
    }
    bucket.delete(note_name).await
}

fn sweep_if_due(bucket: &Bucket, direct: &Direct) {
    let mut swept_at = direct.swept_at.lock();
    if swept_at.elapsed() >= SWEEP_EVERY {
        *swept_at = Instant::now();
        let bucket = bucket.clone();
        // Nobody awaits the task, so that no upload waits for it. A sweep that is cut off leaves the rest to the next.
        spawn(async move { bucket.abort_abandoned_uploads().await });
    }
}

impl Bucket {
    /// Aborts the uploads that began more than a day ago. Failures are only logged, because the next sweep tries again.
    pub(super) async fn abort_abandoned_uploads(&self) {
        let Some(direct) = self.direct.as_deref() else { return };
        let sweep = async {
            let mut notes = self.store.list(Some(&UPLOADS.into()));
            while let Some(note) = notes.try_next().await? {
                if note.location.filename().and_then(age_of).is_some_and(|age| age > ABANDONED)
                    && let Err(error) = abort(self, direct, note.location.as_ref()).await
                {
                    tracing::warn!(note = %note.location, %error, "cannot remove an abandoned upload of a worker");
                }
            }
            Ok::<_, io::Error>(())
        };
        if let Err(error) = sweep.await {
            tracing::warn!(%error, "cannot list the open uploads of workers");
        }
    }

    pub(super) async fn delete(&self, name: &str) -> io::Result<()> {
        unless_missing(self.store.delete(&name.into()).await.map_err(io::Error::from)).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use longshore_protocol::BlobHash;

    use super::*;

    fn note(bytes: u64) -> Note {
        let request = UploadRequest { blob: BlobHash::of(b""), bytes, made_by: None };
        Note { request, multipart: String::new(), part_bytes: PART_BYTES }
    }

    #[test]
    fn p38_the_parts_add_up_to_the_announced_size_also_above_the_limit_of_one_put() {
        for bytes in [1, PART_BYTES, PART_BYTES + 1, 6 << 30, LAYER_BYTES_MAX] {
            let note = note(bytes);
            let parts = (0..=10_000).chain([u64::MAX]).filter_map(|number| note.bytes_of_part(number));
            let parts: Vec<_> = parts.collect();
            assert_eq!((parts.iter().sum::<u64>(), parts.len() as u64), (bytes, bytes.div_ceil(PART_BYTES)));
        }
    }

    #[test]
    fn a_note_of_format_14_is_read() {
        let blob = BlobHash::of(b"");
        let json = format!(r#"{{"blob":"{blob}","bytes":9,"made_by":"blue","multipart":"id","part_bytes":5}}"#);
        let note: Note = serde_json::from_str(&json).unwrap();
        assert_eq!((note.request.made_by.as_deref(), note.bytes_of_part(2)), (Some("blue"), Some(4)));
    }
}
