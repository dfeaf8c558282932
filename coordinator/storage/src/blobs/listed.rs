//! How a blob is named and listed, in a directory and in a bucket.

use longshore_protocol::BlobHash;

/// Between a blob's name and the tenant's in the name of a mark.
const OF_TENANT: &str = ".of-";

/// A file in a listing. A blob may have several: itself, a second name or copy, and marks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The blob.
    pub hash: BlobHash,
    /// The file's size.
    pub bytes: u64,
    /// When it was last uploaded, or an upload found it, in milliseconds since the Unix epoch.
    pub uploaded_at_ms: u64,
    /// For a tenant's mark: what stands for the tenant in its name.
    pub tenant: Option<String>,
}

/// A blob with all its files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredBlob {
    /// Its name.
    pub hash: BlobHash,
    /// Its size.
    pub bytes: u64,
    /// As in [`Listed::tenant`].
    pub tenants: Vec<String>,
}

impl Listed {
    /// `None` for a file of no blob.
    pub(super) fn of(file_name: &str, bytes: u64, uploaded_at_ms: u64) -> Option<Self> {
        let (hash, tenant) = file_name.split_once(OF_TENANT).map_or((file_name, None), |(hash, of)| (hash, Some(of)));
        Some(Self { hash: hash.parse().ok()?, bytes, uploaded_at_ms, tenant: tenant.map(str::to_owned) })
    }
}

impl StoredBlob {
    pub(super) fn marks(&self) -> impl Iterator<Item = String> {
        self.tenants.iter().map(|tenant| format!("{}{OF_TENANT}{tenant}", name(&self.hash)))
    }
}

pub(super) fn name(hash: &BlobHash) -> String {
    format!("{}/{hash}", &hash.as_str()[..2])
}

/// A tenant's name may have any character, so its hash stands for it.
pub(super) fn mark(hash: &BlobHash, tenant: &str) -> String {
    format!("{}{OF_TENANT}{}", name(hash), &blake3::hash(tenant.as_bytes()).to_hex()[..32])
}

pub(crate) fn is_mark(file: &std::path::Path) -> bool {
    file.to_string_lossy().contains(OF_TENANT)
}
