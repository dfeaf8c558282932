//! How a blob is named and listed, in a directory and in a bucket.

use longshore_protocol::BlobHash;

/// The separator in the name of a tenant's marker file, between the blob's hash and the tenant's hash. The marker is an
/// empty file that gives the tenant access to the blob.
const OF_TENANT: &str = ".of-";

/// A file in a listing. A blob may have several files: its content, a hard link or second copy, and empty marker files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The blob.
    pub hash: BlobHash,
    /// The file's size.
    pub bytes: u64,
    /// When the blob was last uploaded or renewed, in milliseconds since the Unix epoch.
    pub uploaded_at_ms: u64,
    /// The hash of the tenant's name, if this file is the marker that gives a tenant access to the blob.
    pub tenant: Option<String>,
}

/// A blob with all its files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredBlob {
    /// The hash that names the blob.
    pub hash: BlobHash,
    /// The blob's size.
    pub bytes: u64,
    /// The hashed names of the tenants that may use the blob.
    pub tenants: Vec<String>,
}

impl Listed {
    /// Returns `None` if the file does not belong to a blob.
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

/// The name of the marker file that gives a tenant access to a blob. The tenant's name is hashed, because it can
/// contain any character.
pub(super) fn mark(hash: &BlobHash, tenant: &str) -> String {
    format!("{}{OF_TENANT}{}", name(hash), &blake3::hash(tenant.as_bytes()).to_hex()[..32])
}

pub(crate) fn is_mark(file: &std::path::Path) -> bool {
    file.to_string_lossy().contains(OF_TENANT)
}
