//! Hashes the files of a packed directory for cache keys. The hash is the same for every checkout of a commit. It
//! covers names, file types, link targets, contents and a few mode bits, but no timestamps. From `.git`, it covers only
//! [what is checked out](crate::sources::git).

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufReader, Read as _, Seek as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use longshore_protocol::BlobHash;
use longshore_protocol::sources::{Entry, Manifest, ancestors};
use tar::EntryType;

use super::git::Repository;

/// How much of a `.git` directory a hash covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum GitDirs {
    /// Only what is checked out, so that two clones share their cached results.
    CheckedOut,
    /// Every file. Another clone's `.git` has its stashes, deleted commits and logins, which must not get into an
    /// image that leaves the fleet.
    Whole,
}

/// The hash of a source directory, from its manifest. Only a few files of `.git` are read from `dir`.
pub(super) fn of_sources(dir: &Path, manifest: &Manifest, git_dirs: GitDirs) -> io::Result<BlobHash> {
    let mut hasher = blake3::Hasher::new();
    let mut repositories = BTreeMap::<&[u8], Repository>::new();
    for (name, entry) in &manifest.0 {
        if git_dirs == GitDirs::CheckedOut
            && let Some(git) = ancestors(name).skip(1).filter(|dir| *dir == b".git" || dir.ends_with(b"/.git")).last()
        {
            let inside = String::from_utf8_lossy(&name[git.len() + 1..]);
            let content = if Repository::parses(&inside, entry.size) {
                read_as_packed(&dir.join(OsStr::from_bytes(name)), entry)
            } else {
                Some(entry.hash.as_bytes().to_vec())
            };
            // `content` is `None` if Git has rewritten the file since it was packed. Such a file is hashed below, like
            // an ordinary source file.
            if let Some(content) = content {
                repositories.entry(git).or_default().add(&inside, entry.size, &content[..])?;
                continue;
            }
        }
        hasher.update(name).update(&[0, entry.kind as u8, entry.is_executable().into()]).update(entry.hash.as_bytes());
    }
    for repository in repositories.values() {
        hasher.update(repository.hash().as_bytes());
    }
    Ok(BlobHash::finish(&hasher))
}

fn read_as_packed(path: &Path, entry: &Entry) -> Option<Vec<u8>> {
    let mut content = Vec::new();
    crate::sources::pack::open(path).ok()?.take(entry.size).read_to_end(&mut content).ok()?;
    (blake3::hash(&content) == entry.hash).then_some(content)
}

/// The hash of a build context, which is part of the names of built images. Reads the context's tar file from its
/// start, and rewinds it afterwards. Root owns the files that a build copies, so the hash includes whether other users
/// may read them.
pub(super) fn of_context(mut pack: &File, git_dirs: GitDirs) -> io::Result<BlobHash> {
    let mut hasher = blake3::Hasher::new();
    let mut repositories = BTreeMap::<PathBuf, Repository>::new();
    for entry in tar::Archive::new(BufReader::new(pack)).entries()? {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        if git_dirs == GitDirs::CheckedOut
            && let Some(git) = path.ancestors().skip(1).filter(|dir| dir.ends_with(".git")).last()
        {
            let name = path.strip_prefix(git).unwrap_or(git).to_string_lossy();
            repositories.entry(git.to_owned()).or_default().add(&name, entry.size(), entry)?;
            continue;
        }
        let kind = entry.header().entry_type();
        let mode = entry.header().mode()?;
        let usual: u32 = match kind {
            EntryType::Symlink => 0o777,
            _ if mode & 0o100 != 0 => 0o755,
            _ => 0o644,
        };
        let mode = if mode & 0o004 == 0 { usual & 0o700 } else { usual };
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
