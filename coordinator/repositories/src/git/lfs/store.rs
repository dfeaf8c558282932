//! Caches the Git LFS objects of one mirror, so that switching branches does not download them again.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;
use tokio::io::AsyncWriteExt as _;

use super::pointer::Pointer;
use crate::git::command::GitError;
use crate::git::mirror::Mirror;

/// A directory of downloaded Git LFS objects. INVARIANT: a file gets the name of an object only after its content was
/// verified and synced.
#[derive(Clone)]
pub(super) struct Store {
    dir: PathBuf,
    bytes_max: u64,
}

impl Store {
    pub(super) fn of(mirror: &Mirror) -> Self {
        Self { dir: mirror.dir.join("lfs"), bytes_max: mirror.bytes_max }
    }

    /// Returns the `wanted` objects that are not cached yet. If the cache has no room for them, first deletes all
    /// objects that are not in `wanted`.
    pub(super) fn make_room_for(&self, wanted: &BTreeSet<Pointer>) -> io::Result<Vec<Pointer>> {
        fs::create_dir_all(&self.dir)?;
        let is_stored = |pointer: &Pointer| self.path(pointer).metadata().is_ok_and(|file| file.len() == pointer.size);
        let missing: Vec<_> = wanted.iter().filter(|it| it.size > 0 && !is_stored(it)).cloned().collect();
        let stored = fs::read_dir(&self.dir)?.collect::<io::Result<Vec<_>>>()?;
        let stored_bytes: u64 = stored.iter().flat_map(fs::DirEntry::metadata).map(|file| file.len()).sum();
        if stored_bytes + missing.iter().map(|pointer| pointer.size).sum::<u64>() > self.bytes_max {
            let kept: BTreeSet<_> = wanted.iter().map(|pointer| self.path(pointer)).collect();
            stored.iter().map(fs::DirEntry::path).filter(|path| !kept.contains(path)).try_for_each(fs::remove_file)?;
        }
        Ok(missing)
    }

    /// Verifies and stores an object. Never writes more bytes than the pointer declares.
    pub(super) async fn add(
        &self,
        pointer: &Pointer,
        mut content: impl Stream<Item = Result<Bytes, GitError>> + Unpin,
    ) -> Result<(), GitError> {
        let mismatch = || GitError::Failed("its content does not match its pointer".to_owned());
        let (file, temporary) = NamedTempFile::new_in(&self.dir)?.into_parts();
        let mut file = tokio::fs::File::from_std(file);
        let mut hasher = Sha256::new();
        let mut bytes_left = pointer.size;
        while let Some(chunk) = content.next().await.transpose()? {
            bytes_left = bytes_left.checked_sub(chunk.len() as u64).ok_or_else(mismatch)?;
            hasher.update(&chunk);
            file.write_all(&chunk).await?;
        }
        let mut oid = String::new();
        for byte in hasher.finalize() {
            write!(oid, "{byte:02x}").expect("a string takes any text");
        }
        if bytes_left > 0 || oid != pointer.oid {
            return Err(mismatch());
        }
        file.flush().await?;
        file.sync_data().await?;
        Ok(temporary.persist(self.path(pointer)).map_err(io::Error::from)?)
    }

    /// Replaces a file by a stored object, atomically, and keeps its mode.
    pub(super) fn copy_over(&self, pointer: &Pointer, file: &Path, scratch: &Path) -> io::Result<()> {
        let copy = NamedTempFile::new_in(scratch)?;
        if pointer.size > 0 {
            fs::copy(self.path(pointer), &copy)?;
        }
        fs::set_permissions(&copy, file.metadata()?.permissions())?;
        Ok(copy.into_temp_path().persist(file)?)
    }

    fn path(&self, pointer: &Pointer) -> PathBuf {
        self.dir.join(&pointer.oid)
    }
}
