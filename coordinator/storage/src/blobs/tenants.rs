//! Which tenants may use a blob: those that have shown its content. Each has a *mark* beside it, an empty file. So a
//! standby can take uploads too, and the marks go with the blob.

use std::fs::{self, File};

use longshore_protocol::BlobHash;
use longshore_protocol::process::blocking;

use super::listed::mark;
use super::{BlobError, Blobs};

impl Blobs {
    /// As [`renew`](Self::renew), if the tenant has the blob. To any other it does not exist.
    pub async fn renew_for(&self, tenant: &str, hash: &BlobHash) -> Result<Option<u64>, BlobError> {
        let name = mark(hash, tenant);
        let is_marked = if let Some(bucket) = &self.bucket {
            bucket.head(&name).await?.is_some()
        } else {
            let file = self.dir.join(name);
            blocking(move || file.try_exists()).await?
        };
        if is_marked { self.renew(hash).await } else { Ok(None) }
    }

    /// The tenant has shown the content. The mark is on the disk afterwards, because nobody could show a step's outputs
    /// a second time.
    pub async fn add_tenant(&self, tenant: &str, hash: &BlobHash) -> Result<(), BlobError> {
        let name = mark(hash, tenant);
        if let Some(bucket) = &self.bucket {
            return Ok(bucket.write(&name, &mut [].as_slice()).await?);
        }
        let file = self.dir.join(name);
        let create = move || match file.parent() {
            // It may be another user's, of a coordinator that shares the directory.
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
