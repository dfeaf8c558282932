//! A tenant may use a blob once it has uploaded the blob's content. An empty file beside the blob, the tenant's *mark*,
//! records that. So a standby can accept uploads too, and the marks are deleted with the blob.

use std::fs::{self, File};

use longshore_protocol::BlobHash;
use longshore_protocol::process::blocking;

use super::listed::mark;
use super::{BlobError, Blobs};

impl Blobs {
    /// Like [`renew_intact`](Self::renew_intact), but reports the blob as missing unless this tenant may use it.
    pub async fn renew_for(&self, tenant: &str, hash: &BlobHash) -> Result<Option<u64>, BlobError> {
        let name = mark(hash, tenant);
        let is_marked = if let Some(bucket) = &self.bucket {
            bucket.head(&name).await?.is_some()
        } else {
            let file = self.dir.join(name);
            blocking(move || file.try_exists()).await?
        };
        if is_marked { self.renew_intact(hash).await } else { Ok(None) }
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
            Some(folder) if !file.exists() => {
                fs::create_dir_all(folder)?;
                File::create(&file)?;
                File::open(folder)?.sync_all()
            }
            _ => Ok(()),
        };
        Ok(blocking(create).await?)
    }
}
