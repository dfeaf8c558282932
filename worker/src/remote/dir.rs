//! Blobs in a directory of this host.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use longshore_engine::scratch::Section;
use longshore_protocol::BlobHash;

use super::{Content, RemoteError};

/// Opens a file if its content matches `hash`, and deletes the file otherwise. This call blocks.
pub(crate) fn open_intact(path: &Path, hash: &BlobHash) -> Option<Section> {
    let file = Section::of(File::open(path).ok()?).ok()?;
    if BlobHash::finish(blake3::Hasher::new().update_reader(file.clone()).ok()?) == *hash {
        return Some(file);
    }
    let removed = fs::remove_file(path).is_ok();
    tracing::warn!(blob = %hash, removed, "a blob is damaged");
    None
}

/// Writes a blob into the store's directory. Syncs the content to disk before giving the file its name, because a blob
/// that exists is never uploaded again.
pub(super) fn write(incoming: &Path, path: &Path, content: Content) -> io::Result<()> {
    path.parent().into_iter().chain([incoming]).try_for_each(fs::create_dir_all)?;
    let mut file = tempfile::NamedTempFile::new_in(incoming)?;
    match content {
        Content::Memory(bytes) => file.write_all(&bytes),
        Content::File(mut from) => io::copy(&mut from, &mut file).map(drop),
    }?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    // Sync two levels of directories, because the blob's own directory might be new too.
    path.ancestors().skip(1).take(2).try_for_each(|dir| File::open(dir)?.sync_all())
}

impl From<io::Error> for RemoteError {
    fn from(error: io::Error) -> Self {
        let reason = format!("the blob directory: {error}");
        if error.kind() == io::ErrorKind::NotFound { Self::Missing(reason) } else { Self::Refused(reason) }
    }
}
