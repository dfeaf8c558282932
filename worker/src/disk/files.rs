//! How files in the state directory are replaced.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

/// Replaces a file and returns the new one, open for writing. The replacement is atomic even in a crash, and is durable
/// once this returns `Ok`.
pub(super) fn replace_file(dir: &Path, name: &str, bytes: &[u8]) -> io::Result<File> {
    let unfinished = dir.join(format!("{name}.new"));
    let mut file = File::create(&unfinished)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&unfinished, dir.join(name))?;
    // The rename is on disk only after its directory is synced.
    File::open(dir)?.sync_all()?;
    Ok(file)
}
