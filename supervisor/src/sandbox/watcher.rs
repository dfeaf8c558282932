//! Collects the changes in a directory, as the kernel reports them.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use longshore_supervisor::calls::{Cause, Change, ChangeKind, Failure, Watch};
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

use super::entry;
use crate::users::Names;

/// The most directories to watch. The supervisor serves nothing else while it scans them.
const DIRECTORIES_MAX: usize = 8192;

/// The most changes that a watcher keeps. This many changes fit into one frame, including their entries.
const CHANGES_MAX: usize = 10_000;

/// The most inotify events that are read in one loop iteration.
const EVENTS_MAX: usize = 16_384;

const KINDS: [(ReadFlags, ChangeKind); 6] = [
    (ReadFlags::CREATE, ChangeKind::Created),
    (ReadFlags::MOVED_TO, ChangeKind::Created),
    (ReadFlags::MODIFY, ChangeKind::Written),
    (ReadFlags::DELETE, ChangeKind::Removed),
    (ReadFlags::MOVED_FROM, ChangeKind::Renamed),
    (ReadFlags::ATTRIB, ChangeKind::Attributes),
];

pub(super) struct Watcher {
    events: OwnedFd,
    root: PathBuf,
    is_recursive: bool,
    has_entries: bool,
    /// The watched directories, relative to the watch's root and keyed by inotify watch descriptor.
    directories: BTreeMap<i32, PathBuf>,
    changes: Vec<(PathBuf, ChangeKind)>,
    /// Set if some changes were lost, with the reason.
    failure: Option<Failure>,
    _counted: Rc<()>,
}

impl Watcher {
    pub(super) fn new(root: PathBuf, watch: &Watch, counted: Rc<()>) -> Result<Self, Failure> {
        let events = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK);
        let mut watcher = Self {
            events: events
                .map_err(|error| Cause::TooMany.because(format!("the host allows no more watchers: {error}")))?,
            root,
            is_recursive: watch.recursive,
            has_entries: watch.entries,
            directories: BTreeMap::new(),
            changes: Vec::new(),
            failure: None,
            _counted: counted,
        };
        watcher.add(PathBuf::new(), false).map(|()| watcher)
    }

    /// Starts watching a directory. If `is_new` is set, the directory has just been created, and its existing contents
    /// are reported as changes, because they appeared before the watch began.
    fn add(&mut self, first: PathBuf, is_new: bool) -> Result<(), Failure> {
        let wanted =
            KINDS.iter().fold(WatchFlags::ONLYDIR, |all, (flag, _)| all | WatchFlags::from_bits_retain(flag.bits()));
        let mut ahead = vec![first];
        while let Some(directory) = ahead.pop() {
            if self.directories.len() >= DIRECTORIES_MAX {
                return Err(Cause::TooMany.because(format!("a watcher has at most {DIRECTORIES_MAX} directories")));
            }
            let path = self.root.join(&directory);
            let number = match inotify::add_watch(&self.events, &path, wanted) {
                Ok(number) => number,
                Err(rustix::io::Errno::NOENT) if directory != Path::new("") => continue,
                Err(error) => return Err(Failure::of(path.display(), error)),
            };
            for found in self.is_recursive.then(|| fs::read_dir(&path)).into_iter().flatten().flatten().flatten() {
                let name = directory.join(found.file_name());
                if is_new {
                    self.note(name.clone(), ChangeKind::Created);
                }
                ahead.extend(found.file_type().is_ok_and(|kind| kind.is_dir()).then_some(name));
            }
            self.directories.insert(number, directory);
        }
        Ok(())
    }

    /// Reads the pending inotify events.
    pub(super) fn read(&mut self) {
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut reader = inotify::Reader::new(&self.events, &mut buffer);
        let mut events = Vec::new();
        while (events.len() < EVENTS_MAX || !reader.is_buffer_empty())
            && let Ok(event) = reader.next()
        {
            let name = event.file_name().map(|name| PathBuf::from(OsStr::from_bytes(name.to_bytes())));
            events.push((event.wd(), event.events(), name));
        }
        for (number, flags, name) in events {
            if flags.contains(ReadFlags::QUEUE_OVERFLOW) {
                self.failure = Some(too_many());
            } else if flags.contains(ReadFlags::IGNORED) {
                self.directories.remove(&number);
            } else if let (Some(directory), Some(name), Some((_, kind))) =
                (self.directories.get(&number), name, KINDS.iter().find(|(flag, _)| flags.contains(*flag)))
            {
                let path = directory.join(name);
                self.note(path.clone(), *kind);
                if self.is_recursive
                    && flags.contains(ReadFlags::ISDIR)
                    && *kind == ChangeKind::Created
                    && let Err(failure) = self.add(path, true)
                {
                    self.failure = Some(failure);
                }
            }
        }
    }

    fn note(&mut self, path: PathBuf, kind: ChangeKind) {
        if self.changes.len() < CHANGES_MAX {
            self.changes.push((path, kind));
        } else {
            self.failure.get_or_insert_with(too_many);
        }
    }

    /// Returns the changes since the last call. If some were lost, returns the reason instead, but only once.
    pub(super) fn take(&mut self) -> Result<Vec<Change>, Failure> {
        if let Some(failure) = self.failure.take() {
            return Err(failure);
        }
        let names = (self.has_entries && !self.changes.is_empty()).then(Names::read);
        let change = |(path, kind): (PathBuf, ChangeKind)| {
            let entry = names.as_ref().and_then(|names| entry::of(&self.root.join(&path), names).ok());
            Change { name: path.display().to_string(), kind, entry }
        };
        Ok(std::mem::take(&mut self.changes).into_iter().map(change).collect())
    }
}

impl AsFd for Watcher {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.events.as_fd()
    }
}

fn too_many() -> Failure {
    Cause::TooMany.because(format!("changes were lost: a watcher keeps at most {CHANGES_MAX}"))
}
