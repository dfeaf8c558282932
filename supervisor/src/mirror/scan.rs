//! Finds what has changed in a tree. A scan looks at the metadata of every file, and reports only the recent ones.

use std::io::{self, ErrorKind};
use std::os::fd::{AsFd as _, BorrowedFd};

use rustix::fs::{Dir, OFlags, Statx};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::apply::STAGED_PREFIX;
use super::meta::stat;
use super::tree::open;
use super::{FileKind, Meta, RelativePath, Time, Tree};

/// The caller keeps a few hundred bytes in memory for each file.
const FILES_MAX: usize = 1_000_000;

/// Each level holds an open directory and a frame on the stack.
const DEPTH_MAX: usize = 256;

/// What a scan should report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scan {
    /// The start of the previous scan. `None` asks for all files.
    pub since: Option<Time>,
    /// The paths that are left out with their contents, because other mounts cover them.
    pub hidden: Vec<RelativePath>,
}

/// The result of a scan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// When the scan began.
    pub began: Time,
    /// The root's device numbers and inode.
    pub root: (u32, u32, u64),
    /// The files that have changed, and all entries of the directories in `listed`.
    pub entries: Vec<(RelativePath, Meta)>,
    /// The directories that have changed.
    pub listed: Vec<RelativePath>,
    /// The wrapping sum of the [checksums](Meta::checksum) of all files, reported or not. If the caller's own sum
    /// differs, because a directory was renamed or the clock was set back, the caller must ask for all files.
    pub sum: u64,
}

struct Walk<'a> {
    scan: &'a Scan,
    report: Report,
    /// The file that is being visited.
    path: RelativePath,
    files: usize,
}

impl Tree {
    /// Fails with [`ErrorKind::NotFound`] if the root was a file, and no longer is one.
    pub fn scan(&self, scan: &Scan) -> io::Result<Report> {
        let path = RelativePath::default();
        let began = Time::now();
        let root = self.locate(&path)?;
        let found = stat(&root.parent, root.name)?;
        if self.is_file() && Meta::of(&found).kind != FileKind::File {
            return Err(ErrorKind::NotFound.into());
        }
        let identity = (found.stx_dev_major, found.stx_dev_minor, found.stx_ino);
        let report = Report { began, root: identity, ..Report::default() };
        let mut walk = Walk { scan, report, path: RelativePath::default(), files: 0 };
        walk.visit(root.parent.as_fd(), root.name, &found, true, 0)?;
        Ok(walk.report)
    }
}

impl Walk<'_> {
    fn visit(
        &mut self,
        parent: BorrowedFd<'_>,
        name: &[u8],
        found: &Statx,
        is_listed: bool,
        depth: usize,
    ) -> io::Result<()> {
        self.files += 1;
        if self.files > FILES_MAX {
            return Err(io::Error::new(ErrorKind::InvalidInput, format!("it has more than {FILES_MAX} files")));
        }
        let mut meta = Meta::of(found);
        let is_recent = self.scan.since.is_none_or(|since| Time::of_change(found) >= since);
        if meta.is_directory() {
            match open_listing(parent, name, depth) {
                Ok(listing) => self.list(listing, is_recent, depth)?,
                Err(Errno::ACCESS | Errno::NAMETOOLONG) => meta.kind = FileKind::Unreadable,
                // The directory has just been removed or replaced, which the next scan reports.
                Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Ok(()),
                Err(error) => return Err(error.into()),
            }
        }
        self.report.sum = self.report.sum.wrapping_add(meta.checksum(&self.path));
        if is_recent || is_listed {
            self.report.entries.push((self.path.clone(), meta));
        }
        Ok(())
    }

    fn list(&mut self, mut listing: Dir, is_recent: bool, depth: usize) -> io::Result<()> {
        if is_recent {
            self.report.listed.push(self.path.clone());
        }
        let length = self.path.0.len();
        while let Some(entry) = listing.read().transpose()? {
            let name = entry.file_name().to_bytes();
            if matches!(name, b"." | b"..") || name.starts_with(STAGED_PREFIX.as_bytes()) {
                continue;
            }
            if length > 0 {
                self.path.0.push(b'/');
            }
            self.path.0.extend_from_slice(name);
            if !self.scan.hidden.contains(&self.path) {
                match stat(listing.fd()?, name) {
                    Err(Errno::NOENT) => {}
                    found => self.visit(listing.fd()?, name, &found?, is_recent, depth + 1)?,
                }
            }
            self.path.0.truncate(length);
        }
        Ok(())
    }
}

fn open_listing(parent: BorrowedFd<'_>, name: &[u8], depth: usize) -> Result<Dir, Errno> {
    if depth > DEPTH_MAX {
        return Err(Errno::NAMETOOLONG);
    }
    let directory = open(parent, name, OFlags::RDONLY | OFlags::DIRECTORY)?;
    // This fails for a directory that may be read but not searched.
    stat(&directory, b".")?;
    Dir::new(directory)
}
