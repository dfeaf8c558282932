//! Blobs in a directory. These functions block on the disk.

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use longshore_protocol::BlobHash;
use longshore_protocol::files::unless_missing;
use walkdir::WalkDir;

use super::incoming::INCOMING;
use super::listed::{Listed, StoredBlob, name};

/// The directory of hard links to the sources that runs refer to. The links exist because a source cannot be rebuilt if
/// somebody deletes it.
pub(crate) const HELD: &str = "held";

/// The file with the id of the database whose runs refer to the blobs. It is the only file whose content can change.
pub(crate) const OWNER: &str = "owner";

/// The name of the marker file that shows which database's coordinators share this directory.
pub const SHARED_BY: &str = "shared-by";

/// Uploads of snapshot layers must leave a tenth of the disk free, or this many bytes if that is less.
const RESERVE_BYTES_MAX: u64 = 4 << 30;

pub(super) fn has_room(dir: &Path, bytes: u64) -> io::Result<bool> {
    let disk = rustix::fs::statvfs(dir)?;
    let reserve = (disk.f_blocks / 10).saturating_mul(disk.f_frsize).min(RESERVE_BYTES_MAX);
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize) >= reserve.saturating_add(bytes))
}

/// Opens a blob. A blob that was deleted while a run needs it is restored from its hard link.
pub(super) fn open(dir: &Path, hash: &BlobHash) -> io::Result<Option<File>> {
    let file = dir.join(name(hash));
    if let Some(open) = unless_missing(File::open(&file))? {
        return Ok(Some(open));
    }
    let open = unless_missing(File::open(held(dir, hash)))?;
    if open.is_some() {
        tracing::warn!(blob = %hash, "restoring a source that was deleted while a run needs it");
        link(&held(dir, hash), &file);
    }
    Ok(open)
}

/// Reads a range of a blob, truncated at the end of the blob.
pub(super) fn read_range(dir: &Path, hash: &BlobHash, range: Range<u64>) -> io::Result<Option<Vec<u8>>> {
    let Some(mut file) = open(dir, hash)? else { return Ok(None) };
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(range.start.min(file.metadata()?.len())))?;
    file.take(range.end - range.start).read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}

/// Copies a file to a blob. When this returns, the blob, its name and its folder are on disk.
pub(super) fn place(dir: &Path, hash: &BlobHash, mut file: File) -> io::Result<()> {
    // Create the file with mode 0666, so that the umask decides who may read it, as it does for uploaded blobs.
    let mut draft =
        tempfile::Builder::new().permissions(Permissions::from_mode(0o666)).tempfile_in(dir.join(INCOMING))?;
    io::copy(&mut file, draft.as_file_mut())?;
    draft.as_file().sync_all()?;
    let place = dir.join(name(hash));
    let folder = place.parent().unwrap_or(dir);
    fs::create_dir_all(folder)?;
    draft.persist(&place)?;
    [folder, dir].into_iter().try_for_each(|dir| File::open(dir)?.sync_all())
}

/// Marks a blob as uploaded now, and returns its size.
pub(super) fn renew(dir: &Path, hash: &BlobHash, now_ms: u64) -> io::Result<Option<u64>> {
    let Some(file) = open(dir, hash)? else { return Ok(None) };
    // A failure to update the blob's time is only logged. Only a file's owner may set its time, and coordinators that
    // share a directory may be different users.
    if let Err(error) = file.set_modified(UNIX_EPOCH + Duration::from_millis(now_ms)) {
        tracing::warn!(blob = %hash, %error, "cannot renew a blob");
    }
    Ok(Some(file.metadata()?.len()))
}

pub(super) fn hold(dir: &Path, hash: &BlobHash) {
    link(&dir.join(name(hash)), &held(dir, hash));
}

/// Creates a hard link if possible. Some file systems have no hard links, and the link may already exist.
fn link(file: &Path, name: &Path) {
    drop(fs::create_dir_all(name.parent().unwrap_or(name)).and_then(|()| fs::hard_link(file, name)));
}

fn held(dir: &Path, hash: &BlobHash) -> PathBuf {
    dir.join(HELD).join(hash.as_str())
}

/// Lists the files of all blobs. Advancing the iterator blocks on the disk.
pub(super) fn list(dir: PathBuf) -> impl Iterator<Item = io::Result<Listed>> {
    let folders = (0..=u8::MAX).map(|first| format!("{first:02x}")).chain([HELD.to_owned()]);
    let entries = folders.flat_map(move |folder| {
        let (entries, error) = match unless_missing(fs::read_dir(dir.join(folder))) {
            Ok(entries) => (entries, None),
            Err(error) => (None, Some(Err(error))),
        };
        entries.into_iter().flatten().chain(error)
    });
    entries.filter_map(|entry| entry.and_then(|entry| listed(&entry)).transpose())
}

pub(super) fn listed(entry: &fs::DirEntry) -> io::Result<Option<Listed>> {
    let Some(metadata) = unless_missing(entry.metadata())? else { return Ok(None) };
    Ok(Listed::of(&entry.file_name().to_string_lossy(), metadata.len(), modified_ms(&metadata)?))
}

/// Names the path and the cause. The error's own message leaves out the cause.
pub(crate) fn walk_failure(error: walkdir::Error) -> io::Error {
    match error.path().zip(error.io_error()) {
        Some((path, cause)) => io::Error::new(cause.kind(), format!("{}: {cause}", path.display())),
        None => error.into(),
    }
}

/// The names and sizes of the files that belong in a backup. They are sorted, so blobs come before their hard links.
pub(crate) fn files(dir: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let is_wanted = |entry: &walkdir::DirEntry| {
        entry.depth() != 1 || ![INCOMING, SHARED_BY].iter().any(|name| entry.file_name() == *name)
    };
    let mut files = Vec::new();
    for entry in WalkDir::new(dir).sort_by_file_name().into_iter().filter_entry(is_wanted) {
        let found = entry.and_then(|entry| Ok((entry.metadata()?, entry.into_path())));
        if let Some((about, path)) = unless_missing(found.map_err(walk_failure))?.filter(|(about, _)| about.is_file()) {
            files.push((path.strip_prefix(dir).unwrap_or(&path).to_owned(), about.len()));
        }
    }
    Ok(files)
}

/// Hard-links the blobs and sealed logs of one directory into another, and syncs the links. Blocks.
pub(crate) fn link_all(from: &Path, to: &Path) -> io::Result<()> {
    for (name, _) in files(from)?.into_iter().filter(|(name, _)| name != OWNER) {
        let file = from.join(&name);
        let place = to.join(&name);
        link(&file, &place);
        if !place.exists() {
            let draft = tempfile::NamedTempFile::new_in(to)?;
            fs::copy(file, &draft)?;
            draft.persist(place)?;
        }
    }
    crate::flush::file_system(to)
}

/// Removes a blob unless it was renewed after `before_ms`. The marker files that give tenants access to the blob are
/// removed last, and only if the blob was removed.
pub(super) fn remove(dir: &Path, blob: &StoredBlob, before_ms: u64) -> io::Result<()> {
    let marks = blob.marks().map(|mark| dir.join(mark));
    for file in [held(dir, &blob.hash), dir.join(name(&blob.hash))].into_iter().chain(marks) {
        match unless_missing(fs::metadata(&file))? {
            Some(metadata) if modified_ms(&metadata)? > before_ms => break,
            Some(_) => drop(unless_missing(fs::remove_file(file))?),
            None => {}
        }
    }
    Ok(())
}

pub(super) fn modified_ms(metadata: &Metadata) -> io::Result<u64> {
    let since = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}
