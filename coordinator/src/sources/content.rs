//! The hash of a pack's files for cache keys. It is the same for every checkout of a commit: it has names, kinds, links
//! and bytes, but no times, little of the modes, and of `.git` only [what is checked out](super::git).

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Seek as _};
use std::path::PathBuf;

use longshore_protocol::BlobHash;
use tar::EntryType;

use super::git::Repository;

/// Reads a pack from its start, and leaves it there. Sources belong to the step's user. What a build copies is root's, so
/// there it counts whether others may read.
pub(super) fn hash(mut pack: &File, is_build: bool) -> io::Result<BlobHash> {
    let (mut hasher, mut repositories) = (blake3::Hasher::new(), BTreeMap::<PathBuf, Repository>::new());
    for entry in tar::Archive::new(BufReader::new(pack)).entries()? {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        if let Some(git) = path.ancestors().skip(1).filter(|dir| dir.ends_with(".git")).last() {
            let name = path.strip_prefix(git).unwrap_or(git).to_string_lossy();
            repositories.entry(git.to_owned()).or_default().add(&name, entry.size(), entry)?;
            continue;
        }
        let (kind, mode) = (entry.header().entry_type(), entry.header().mode()?);
        let usual: u32 = match kind {
            EntryType::Symlink => 0o777,
            _ if mode & 0o100 != 0 => 0o755,
            _ => 0o644,
        };
        let mode = if is_build && mode & 0o004 == 0 { usual & 0o700 } else { usual };
        hasher.update(&entry.path_bytes()).update(&[0]);
        hasher.update(&entry.link_name_bytes().unwrap_or_default()).update(&[0, kind.as_byte()]);
        hasher.update(&mode.to_le_bytes()).update(&entry.size().to_le_bytes());
        hasher.update_reader(entry)?;
    }
    for repository in repositories.values() {
        hasher.update(repository.hash().as_bytes());
    }
    pack.rewind()?;
    Ok(BlobHash::finish(&hasher))
}
