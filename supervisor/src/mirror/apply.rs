//! Creates, changes and removes files in a tree. Each step first checks that its file is still as it was scanned, so no
//! change is overwritten unseen, and a call can be repeated.

use std::collections::BTreeSet;
use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, BufRead, Seek as _, Write};
use std::os::unix::fs::fchown;

use rustix::fs::{self, AtFlags, Gid, Mode, OFlags, Timespec, Timestamps, UTIME_OMIT, Uid};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::meta::stat;
use super::tree::{Location, open};
use super::{FileKind, Meta, Origin, Problem, RelativePath, Time, Tree, read_content, read_line};

/// A new file has such a name until it is complete. Scans leave these names out.
pub(super) const STAGED_PREFIX: &str = ".longshore-staged-";

/// `PATH_MAX`, which also limits a link's target.
const TARGET_BYTES_MAX: usize = 4096;

/// One change to a tree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The file to change.
    pub path: RelativePath,
    /// What the scan has found there.
    pub expected: Option<Meta>,
    /// The change.
    pub action: Action,
}

/// What a [`Step`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Removes a file or an empty directory.
    Remove,
    /// Writes the next file of the stream.
    Copy(Keeps),
}

/// What a copy takes over from the file that it replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keeps {
    /// Whether the file is written in place, so that its readers, such as `tail -f`, stay on it.
    pub inode: bool,
    /// Whether the old owner stays.
    pub owner: bool,
}

/// The result of a [`Step`]. A removal gives `None`.
pub type Outcome = Result<Option<Copied>, Problem>;

/// Two versions that have the same content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copied {
    /// The file that was read.
    pub source: Meta,
    /// The file that was written.
    pub copy: Meta,
}

struct Applier<'a> {
    tree: &'a Tree,
    /// The inodes that have lost a name here, which has changed the ctime under their other names.
    unlinked: BTreeSet<u64>,
    staged: Vec<u8>,
}

/// The metadata that a copy should get.
struct Desired {
    mode: Mode,
    owner: (u32, u32),
    times: Timestamps,
}

/// The content of the stream's current file.
struct Content<'a> {
    stream: &'a mut dyn BufRead,
    /// Set once the content has been taken from the stream.
    taken: Option<io::Result<()>>,
}

impl Tree {
    /// Runs the steps in their order. `stream` has one file for each copy. Only a broken stream ends this early.
    pub fn apply(&self, steps: &[Step], stream: &mut dyn BufRead) -> io::Result<Vec<Outcome>> {
        let staged = format!("{STAGED_PREFIX}{:016x}", RandomState::new().hash_one(0)).into_bytes();
        let mut applier = Applier { tree: self, unlinked: BTreeSet::new(), staged };
        let mut outcomes = Vec::with_capacity(steps.len());
        for step in steps {
            let Action::Copy(keeps) = step.action else {
                outcomes.push(applier.remove(step).map(|()| None));
                continue;
            };
            let source: Result<Meta, Problem> = read_line(stream)?;
            let mut content = Content { stream, taken: None };
            outcomes.push(source.and_then(|source| {
                applier.copy(step, &source, keeps, &mut content).map(|copy| Some(Copied { source, copy }))
            }));
            content.finish()?;
        }
        outcomes.iter().flatten().flatten().map(|it| it.copy.changed).max().unwrap_or_default().wait_until_past();
        Ok(outcomes)
    }
}

impl Applier<'_> {
    fn remove(&mut self, step: &Step) -> Result<(), Problem> {
        if step.path.is_root() && self.tree.origin == Origin::Container {
            return Err(Problem::Other("a container cannot remove the source of its mount".to_owned()));
        }
        let at = self.tree.locate(&step.path)?;
        self.check(&at, step)?;
        let Some(old) = step.expected else { return Ok(()) };
        fs::unlinkat(&at.parent, at.name, if old.is_directory() { AtFlags::REMOVEDIR } else { AtFlags::empty() })?;
        self.unlinked.insert(old.inode);
        Ok(())
    }

    fn copy(&mut self, step: &Step, source: &Meta, keeps: Keeps, content: &mut Content<'_>) -> Result<Meta, Problem> {
        let at = self.tree.locate(&step.path)?;
        self.check(&at, step)?;
        if step.expected.is_some_and(|old| old.is_directory() != source.is_directory()) {
            return Err(Problem::Stale);
        }
        let kept = step.expected.filter(|_| keeps.owner);
        let desired = self.desired(source, kept.unwrap_or(*source).owner);
        if source.kind == FileKind::File
            && keeps.inode
            && let Ok(file) = self.open_old(&at, step)
        {
            return write(&file, &desired, content);
        }
        match source.kind {
            FileKind::Directory => make_directory(&at, step, &desired),
            FileKind::File if step.path.is_root() => write(&self.open_old(&at, step)?, &desired, content),
            FileKind::File | FileKind::Link if !step.path.is_root() => {
                let replaced = self.replace(&at, step, source.kind, &desired, content);
                replaced.inspect_err(|_| _ = fs::unlinkat(&at.parent, &self.staged[..], AtFlags::empty()))
            }
            _ => Err(Problem::Stale),
        }
    }

    fn desired(&self, source: &Meta, owner: (u32, u32)) -> Desired {
        let mut mode = Mode::from_raw_mode(source.mode & 0o7777);
        if self.tree.origin == Origin::Container {
            mode.remove(Mode::SUID | Mode::SGID);
        }
        // Only root could fill a locked directory.
        if source.is_directory() && !rustix::process::geteuid().is_root() {
            mode.insert(Mode::RWXU);
        }
        let Time(tv_sec, tv_nsec) = source.modified;
        let last_access = Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT };
        Desired { mode, owner, times: Timestamps { last_access, last_modification: Timespec { tv_sec, tv_nsec } } }
    }

    /// Opens the expected file for writing. A file with a second name is refused, because that name may be outside the
    /// tree. The root is the exception, which the user has named.
    fn open_old(&self, at: &Location<'_>, step: &Step) -> Result<File, Problem> {
        step.expected.filter(|old| old.kind == FileKind::File).ok_or(Problem::Stale)?;
        let file = File::from(open(&at.parent, at.name, OFlags::WRONLY)?);
        let found = stat(&file, b"")?;
        self.compare(Some(Meta::of(&found)), step)?;
        if found.stx_nlink == 1 || step.path.is_root() { Ok(file) } else { Err(Problem::Stale) }
    }

    fn replace(
        &mut self,
        at: &Location<'_>,
        step: &Step,
        kind: FileKind,
        desired: &Desired,
        content: &mut Content<'_>,
    ) -> Result<Meta, Problem> {
        let staged = &self.staged[..];
        let new = if kind == FileKind::Link {
            make_link(&Location { parent: at.parent.try_clone()?, name: staged }, desired, content)?
        } else {
            let file = File::from(open(&at.parent, staged, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL)?);
            write(&file, desired, content)?;
            file
        };
        self.check(at, step)?;
        fs::renameat(&at.parent, staged, &at.parent, at.name)?;
        self.unlinked.extend(step.expected.map(|old| old.inode));
        Ok(Meta::of(&stat(&new, b"")?))
    }

    fn check(&self, at: &Location<'_>, step: &Step) -> Result<(), Problem> {
        match stat(&at.parent, at.name) {
            Err(Errno::NOENT) => self.compare(None, step),
            found => self.compare(Some(Meta::of(&found?)), step),
        }
    }

    fn compare(&self, found: Option<Meta>, step: &Step) -> Result<(), Problem> {
        let is_same = match (found, step.expected) {
            (Some(found), Some(old)) if self.unlinked.contains(&old.inode) => {
                old == Meta { changed: old.changed, ..found }
            }
            (found, expected) => found == expected,
        };
        if is_same { Ok(()) } else { Err(Problem::Stale) }
    }
}

fn make_directory(at: &Location<'_>, step: &Step, desired: &Desired) -> Result<Meta, Problem> {
    if step.expected.is_none() {
        fs::mkdirat(&at.parent, at.name, Mode::RWXU)?;
    }
    let directory = File::from(open(&at.parent, at.name, OFlags::RDONLY | OFlags::DIRECTORY)?);
    set_rights(&directory, desired)?;
    Ok(Meta::of(&stat(&directory, b"")?))
}

/// Returns the open link.
fn make_link(at: &Location<'_>, desired: &Desired, content: &mut Content<'_>) -> Result<File, Problem> {
    let mut target = io::Cursor::new([0; TARGET_BYTES_MAX]);
    content.write_to(&mut target)?;
    let length = usize::try_from(target.position()).unwrap_or_default();
    fs::symlinkat(&target.get_ref()[..length], &at.parent, at.name)?;
    let (uid, gid) = (Uid::from_raw(desired.owner.0), Gid::from_raw(desired.owner.1));
    _ = fs::chownat(&at.parent, at.name, Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW); // as in `set_rights`
    fs::utimensat(&at.parent, at.name, &desired.times, AtFlags::SYMLINK_NOFOLLOW)?;
    Ok(File::from(open(&at.parent, at.name, OFlags::PATH)?))
}

fn write(mut file: &File, desired: &Desired, content: &mut Content<'_>) -> Result<Meta, Problem> {
    // The old setuid bits must never apply to the new content. This also fails early on another user's file.
    fs::fchmod(file, desired.mode.difference(Mode::SUID | Mode::SGID))?;
    content.write_to(&mut file)?;
    let length = file.stream_position()?;
    file.set_len(length)?;
    set_rights(file, desired)?;
    fs::futimens(file, &desired.times)?;
    Ok(Meta::of(&stat(file, b"")?))
}

/// Only root can give a file away. Anyone else keeps it.
fn set_rights(file: &File, desired: &Desired) -> Result<(), Errno> {
    drop(fchown(file, Some(desired.owner.0), Some(desired.owner.1)));
    fs::fchmod(file, desired.mode)
}

impl Content<'_> {
    fn write_to(&mut self, to: &mut dyn Write) -> Result<(), Problem> {
        let (taken, written) = match read_content(self.stream, to) {
            Ok(written) => (Ok(()), written.map_err(Problem::from)),
            Err(error) => (Err(error), Err(Problem::Stale)),
        };
        self.taken = Some(taken);
        written
    }

    /// Skips the content unless it was taken. Fails if the stream is broken.
    fn finish(self) -> io::Result<()> {
        match self.taken {
            Some(taken) => taken,
            None => read_content(self.stream, &mut io::sink())?,
        }
    }
}
