//! Tells each worker which snapshots the others have made or removed, by a file that has a line for each change.
//!
//! inotify would need no file, but all of root's processes share 128 instances, of which each container's shim takes one.

use std::fs::{self, File};
use std::io::{self, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::{Store, if_there};

/// The size at which the file starts over, so that its readers must list the store again.
const BYTES_MAX: u64 = 1 << 20;

/// A position in the changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// 0 if there was no file yet.
    inode: u64,
    offset: u64,
}

/// The snapshots that have changed since a [`Cursor`].
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    /// Each snapshot, and whether it exists now.
    pub snapshots: Vec<(String, bool)>,
    /// Where later changes begin.
    pub cursor: Cursor,
}

impl Store {
    /// The caller holds the lock. This cannot fail, because a full disk must not prevent a removal.
    pub(super) fn note_change(&self, snapshot: &str) {
        let append = || {
            let mut file = File::options().create(true).append(true).open(self.changes_file())?;
            file.write_all(format!("{snapshot}\n").as_bytes())?;
            file.metadata()
        };
        if !append().is_ok_and(|about| about.len() < BYTES_MAX) {
            let _ = fs::remove_file(self.changes_file());
        }
    }

    pub(super) fn cursor(&self) -> io::Result<Cursor> {
        let _locked = self.lock()?;
        let about = if_there(fs::metadata(self.changes_file()))?;
        Ok(about.map_or_default(|about| Cursor { inode: about.ino(), offset: about.len() }))
    }

    /// Returns `None` if changes have been missed.
    pub(in crate::overlay) fn changes(&self, since: Cursor) -> io::Result<Option<Changes>> {
        let cursor = self.cursor()?;
        if since.inode != 0 && (cursor.inode != since.inode || cursor.offset < since.offset) {
            return Ok(None);
        }
        let mut snapshots = Vec::new();
        if cursor != since {
            let mut file = File::open(self.changes_file())?;
            file.seek(SeekFrom::Start(since.offset))?;
            for snapshot in io::read_to_string(io::Read::take(file, cursor.offset - since.offset))?.lines() {
                // A power cut can leave a line of zeros.
                if let Ok(name) = self.name(snapshot) {
                    snapshots.push((snapshot.to_owned(), name.exists()));
                }
            }
        }
        Ok(Some(Changes { snapshots, cursor }))
    }

    fn changes_file(&self) -> PathBuf {
        self.0.join("changes")
    }
}
