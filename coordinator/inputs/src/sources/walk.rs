//! Walks the directories of users, which may be very deep.

use std::path::Path;
use std::{io, iter};

use walkdir::{DirEntry, WalkDir};

/// By default each level holds a file descriptor, and a deep tree would use up a shell's 1,024.
const OPEN_DIRECTORIES_MAX: usize = 64;

pub(super) fn below(dir: &Path) -> WalkDir {
    WalkDir::new(dir).max_open(OPEN_DIRECTORIES_MAX)
}

/// Follows links, in a fixed order. walkdir reports a link to a directory above its start as a loop, although that leads
/// to files not yet seen. So each such link becomes the start of another walk, where depths begin at 0 again.
pub(super) fn through_links(
    dir: &Path,
    is_wanted: impl Fn(&DirEntry) -> bool + Copy,
) -> impl Iterator<Item = Result<DirEntry, walkdir::Error>> {
    let walk =
        move |start: &Path| below(start).follow_links(true).sort_by_file_name().into_iter().filter_entry(is_wanted);
    let (mut start, mut entries, mut later) = (dir.to_owned(), walk(dir), Vec::new());
    iter::from_fn(move || {
        loop {
            let Some(entry) = entries.next() else {
                start = later.pop()?;
                entries = walk(&start);
                continue;
            };
            if let Err(error) = &entry
                && error.loop_ancestor().is_some_and(|target| !target.starts_with(&start))
            {
                later.extend(error.path().map(Path::to_owned));
            }
            return Some(entry);
        }
    })
}

/// Names the path and the cause. The error's own message leaves out the cause.
pub(super) fn failure(error: walkdir::Error) -> io::Error {
    match error.path().zip(error.io_error()) {
        Some((path, cause)) => io::Error::new(cause.kind(), format!("{} cannot be read: {cause}", path.display())),
        None => error.into(),
    }
}
