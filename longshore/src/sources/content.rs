//! The hash of a pack's files for cache keys: names, kinds, modes, links and bytes, but no times.

use std::fs::File;
use std::io::{self, BufReader, Seek as _};

use longshore_protocol::BlobHash;

/// Reads a pack from its start, and leaves it there.
pub(super) fn hash(mut pack: &File) -> io::Result<BlobHash> {
    let mut hasher = blake3::Hasher::new();
    for entry in tar::Archive::new(BufReader::new(pack)).entries()? {
        let entry = entry?;
        hasher.update(&entry.path_bytes()).update(&[0]);
        hasher.update(&entry.link_name_bytes().unwrap_or_default()).update(&[0, entry.header().entry_type().as_byte()]);
        hasher.update(&entry.header().mode()?.to_le_bytes()).update(&entry.size().to_le_bytes());
        hasher.update_reader(entry)?;
    }
    pack.rewind()?;
    Ok(BlobHash::finish(&hasher))
}
