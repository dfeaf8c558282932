//! Walks the directories of users, which may be very deep.

use std::io;
use std::path::Path;

use walkdir::WalkDir;

/// By default each level holds a file descriptor, and a deep tree would use up a shell's 1,024.
const OPEN_DIRECTORIES_MAX: usize = 64;

pub(super) fn below(dir: &Path) -> WalkDir {
    WalkDir::new(dir).max_open(OPEN_DIRECTORIES_MAX)
}

/// Names the path and the cause. The error's own message leaves out the cause.
pub(super) fn failure(error: walkdir::Error) -> io::Error {
    match error.path().zip(error.io_error()) {
        Some((path, cause)) => io::Error::new(cause.kind(), format!("{} cannot be read: {cause}", path.display())),
        None => error.into(),
    }
}
