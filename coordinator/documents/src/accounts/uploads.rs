//! Tracks uploaded blobs that no run uses yet. They count against their tenant's `bytes` limit, because otherwise
//! uploads alone could fill the disk. Each coordinator counts only the uploads that it received.

use std::collections::HashMap;
use std::sync::Arc;

use longshore_core::journal::Millis;
use longshore_protocol::BlobHash;
use parking_lot::Mutex;

/// How long an unused upload counts against its tenant's limit. Clients normally submit a run right after uploading.
/// The time is short so that a client that never submits does not lock its tenant out for a day.
const COUNTS_MS: Millis = 60 * 60 * 1000;

/// The minimum size that an upload counts as, because even the smallest blob occupies one disk block.
const BLOB_BYTES_MIN: u64 = 4096;

/// The unused uploads of all tenants.
#[derive(Clone, Default)]
pub struct Uploads(Arc<Mutex<HashMap<String, OfTenant>>>);

#[derive(Default)]
struct OfTenant {
    /// The size and upload time of each finished upload.
    stored: HashMap<BlobHash, (u64, Millis)>,
    arriving: u64,
}

/// An upload in progress. When this value is dropped, the upload stops counting against the tenant's limit, unless
/// [`keep`](Self::keep) was called.
pub struct Upload {
    uploads: Uploads,
    tenant: String,
    limit: u64,
    bytes: u64,
}

impl Uploads {
    /// Starts counting an upload against a tenant's `limit`, which is in bytes.
    pub fn begin(&self, tenant: &str, limit: u64, now: Millis) -> Upload {
        self.0.lock().entry(tenant.to_owned()).or_default().stored.retain(|_, (_, at)| now < *at + COUNTS_MS);
        Upload { uploads: self.clone(), tenant: tenant.to_owned(), limit, bytes: 0 }
    }

    /// Stops counting all finished uploads of a tenant against its limit. A standby coordinator calls this after it
    /// forwards a run to the leader. The standby does not parse the run, so it cannot tell which blobs the run uses.
    pub fn release_all(&self, tenant: &str) {
        if let Some(own) = self.0.lock().get_mut(tenant) {
            own.stored.clear();
        }
    }

    /// Stops counting blobs that a run now uses. From now on they count as part of that run.
    pub fn release<'a>(&self, tenant: &str, blobs: impl IntoIterator<Item = &'a BlobHash>) {
        if let Some(own) = self.0.lock().get_mut(tenant) {
            for blob in blobs {
                own.stored.remove(blob);
            }
        }
    }
}

impl Upload {
    /// Records that the upload has at least `bytes` bytes. Returns a message for the user if that exceeds the limit.
    pub fn grow_to(&mut self, bytes: u64) -> Result<(), String> {
        let Self { tenant, limit, .. } = &*self;
        let more = bytes.saturating_sub(self.bytes);
        if bytes > *limit {
            return Err(format!("this upload has {bytes} bytes or more, and the limit of tenant {tenant} is {limit}"));
        }
        let mut all = self.uploads.0.lock();
        let own = all.entry(tenant.clone()).or_default();
        let others = own.stored.values().map(|(bytes, _)| bytes).sum::<u64>() + own.arriving - self.bytes;
        if more > 0 && others + bytes > *limit {
            return Err(format!(
                "this upload has {bytes} bytes or more, unused uploads of the last hour total {others}, and the \
                 limit of tenant {tenant} is {limit}"
            ));
        }
        own.arriving += more;
        self.bytes += more;
        Ok(())
    }

    /// Marks the upload as finished. It counts against the tenant's limit until a run uses it or an hour has passed.
    pub fn keep(self, hash: BlobHash, now: Millis) {
        let counted = (self.bytes.max(BLOB_BYTES_MIN), now);
        self.uploads.0.lock().entry(self.tenant.clone()).or_default().stored.insert(hash, counted);
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if let Some(own) = self.uploads.0.lock().get_mut(&self.tenant) {
            own.arriving -= self.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uploads_count_together_until_a_run_names_them_or_an_hour_has_passed() {
        let uploads = Uploads::default();
        let hash = BlobHash::of(b"a");
        let fits = |tenant, bytes, now| uploads.begin(tenant, 10_000, now).grow_to(bytes).is_ok();
        for ends in [true, false] {
            let mut first = uploads.begin("red", 10_000, 0);
            first.grow_to(6_000).unwrap();
            assert!(fits("red", 4_000, 0) && !fits("red", 4_001, 0) && fits("blue", 10_000, 0));
            first.keep(hash.clone(), 0);
            assert!(!fits("red", 4_001, COUNTS_MS - 1));
            uploads.release("red", ends.then_some(&hash));
            assert!(fits("red", 10_000, if ends { 0 } else { COUNTS_MS }) && !fits("red", 10_001, 0));
        }
    }
}
