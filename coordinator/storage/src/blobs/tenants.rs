//! A tenant may use a blob once it has uploaded the blob's content. An empty file beside the blob, the tenant's *mark*,
//! records that. So a standby can accept uploads too, and a cleanup deletes the marks when it lists a blob that
//! is gone or unused.
//!
//! A worker's upload to the bucket shows no content to the coordinator. So its mark holds the id of the upload, and is
//! valid only for the object that this upload has created. Otherwise wrong bytes would earn a tenant the right blob,
//! once somebody else has uploaded it (P38).

use std::fs::{self, File};
use std::io;
use std::path::Path;

use longshore_protocol::BlobHash;
use longshore_protocol::files::unless_missing;
use longshore_protocol::process::blocking;

use super::listed::mark;
use super::{BlobError, Blobs};

impl Blobs {
    /// Like [`renew_intact`](Self::renew_intact), but reports the blob as missing unless this tenant may use it.
    pub async fn renew_for(&self, tenant: &str, hash: &BlobHash) -> Result<Option<u64>, BlobError> {
        let name = mark(hash, tenant);
        let Some(bucket) = &self.bucket else {
            let file = self.dir.join(name);
            return if blocking(move || is_plain_mark(&file)).await? { self.renew(hash).await } else { Ok(None) };
        };
        let Some(upload) = bucket.read_whole(&name).await? else { return Ok(None) };
        let Some(object) = self.renew_intact_object(bucket, hash).await? else { return Ok(None) };
        let is_valid = upload.is_empty() || object.unchecked.is_some_and(|found| found.upload.as_bytes() == upload);
        Ok(is_valid.then_some(object.meta.size))
    }

    /// Records that the tenant has uploaded the blob's content. The marker file is synced to disk, because a step's
    /// outputs cannot be uploaded a second time.
    pub async fn add_tenant(&self, tenant: &str, hash: &BlobHash) -> Result<(), BlobError> {
        let name = mark(hash, tenant);
        if let Some(bucket) = &self.bucket {
            return Ok(bucket.write(&name, &mut [].as_slice()).await?);
        }
        let file = self.dir.join(name);
        let create = move || match file.parent() {
            // Leave an existing marker file alone. It might belong to another user, whose coordinator shares the
            // directory.
            Some(folder) if !is_plain_mark(&file)? => {
                fs::create_dir_all(folder)?;
                File::create(&file)?;
                File::open(folder)?.sync_all()
            }
            _ => Ok(()),
        };
        Ok(blocking(create).await?)
    }
}

/// Whether a mark exists and names no upload. A mark that names one can be in a directory after a restore.
fn is_plain_mark(file: &Path) -> io::Result<bool> {
    Ok(unless_missing(fs::metadata(file))?.is_some_and(|metadata| metadata.len() == 0))
}
