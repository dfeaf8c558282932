//! Reads an image's CA certificate files, and writes copies to which the operator's certificates have been added. The
//! copies are in `/dev`, which snapshots do not include.

use std::fs::{self, DirBuilder, Permissions};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use longshore_supervisor::wire::PRIVATE_DIR;

/// The largest certificate file that is copied, which is several times the size of a distribution's bundle. A copy
/// counts towards the step's memory.
const ORIGINAL_BYTES_MAX: u64 = 2 * 1024 * 1024;

/// Reads a certificate file, but only if it is a regular, world-readable file. A pipe would block the supervisor, and a
/// private file would be exposed by our world-readable copy.
pub(super) fn read_original(path: &Path) -> Option<Vec<u8>> {
    let file = fs::metadata(path).ok().filter(|_| path.is_absolute())?;
    let is_usable = file.is_file() && file.mode() & 0o004 != 0 && (1..=ORIGINAL_BYTES_MAX).contains(&file.len());
    is_usable.then(|| fs::read(path).ok())?
}

/// Writes a file into `PRIVATE_DIR` and returns its path. The file is replaced atomically, because a sandbox's other
/// processes may be reading it.
pub(super) fn write(name: &str, content: &[u8]) -> io::Result<String> {
    let path = format!("{PRIVATE_DIR}/{name}");
    if read_original(Path::new(&path)).is_none_or(|present| present != content) {
        DirBuilder::new().recursive(true).mode(0o711).create(PRIVATE_DIR)?;
        let draft = format!("{path}.{}", std::process::id());
        fs::write(&draft, content)?;
        fs::set_permissions(&draft, Permissions::from_mode(0o644))?;
        fs::rename(draft, &path)?;
    }
    Ok(path)
}

/// Returns a name for the copy of a file or certificate. The name contains a hash of `original`.
pub(super) fn name_for(original: impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    original.hash(&mut hasher);
    format!("ca-{:016x}", hasher.finish())
}

pub(super) fn is_copy(path: &str) -> bool {
    path.starts_with(PRIVATE_DIR)
}

/// Whether `path` points to one of our certificate copies that no longer exists. A sandbox template may have saved such
/// a path in an environment variable. Callers treat that variable as unset.
pub(super) fn is_stale(path: &str) -> bool {
    is_copy(path) && !Path::new(path).exists()
}
