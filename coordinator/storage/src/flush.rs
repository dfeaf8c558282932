//! Writes many files to the disk at once.

use std::io;
use std::path::Path;

/// Flushes all pending writes of the file system that contains `dir`.
#[cfg(target_os = "linux")]
pub(crate) fn file_system(dir: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(std::fs::File::open(dir)?)?)
}

/// Only Linux can flush a single file system, so this flushes all of them.
#[cfg(not(target_os = "linux"))]
pub(crate) fn file_system(dir: &Path) -> io::Result<()> {
    rustix::fs::sync();
    std::fs::File::open(dir)?.sync_all()
}
