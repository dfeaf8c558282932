//! Unpacks a tar into the container's file system, by the rules of [`injection`](longshore_supervisor::injection).
//!
//! Memory use is constant, except for the names of the tar's links and directories. If the tar has a directory where
//! the image has a symbolic link, the directory's contents go to the link's target, and the link stays. Links that the
//! tar itself creates are never followed.

use std::collections::HashSet;
use std::ffi::{CString, OsStr};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use longshore_supervisor::injection::{Entry, InjectError, Kind, Refusal, WalkError, check_target, each_entry};
use rustix::fs::{AtFlags, FileType, Mode, OFlags, XattrFlags};
use rustix::io::Errno;

use crate::directory::{Directory, Owner};
use crate::files;

/// The buffer size for copying a file's content.
const COPY_BYTES: usize = 128 * 1024;

/// The only extended attribute that `docker commit` preserves.
const CAPABILITY: &str = "security.capability";

/// Unpacks a tar into the directory `target`. After an error, some files may have been written.
pub(crate) fn unpack(target: &str, owner: Owner, input: impl Read) -> Result<(), InjectError> {
    let mut unpacker = Unpacker {
        target: Rc::new(make_target(target, owner)?),
        owner,
        links: HashSet::new(),
        times: Vec::new(),
        parent: None,
        buffer: vec![0; COPY_BYTES],
    };
    each_entry(input, |entry| unpacker.unpack(entry))?;
    unpacker.set_times().map_err(InjectError::Container)
}

/// Creates the target directory and any missing parents.
fn make_target(target: &str, owner: Owner) -> Result<Directory, InjectError> {
    let path = check_target(target)?;
    let root = Directory::root().map_err(|error| InjectError::Container(error.into()))?;
    root.enter(&path, Some(owner), |_| false).map_err(|error| InjectError::no_target(target, error))
}

struct Unpacker {
    target: Rc<Directory>,
    owner: Owner,
    /// Symbolic links that this tar made, by their paths in the container: nothing is unpacked below them.
    links: HashSet<PathBuf>,
    /// The path of each unpacked directory, and the modification time that it must get. They are set last, because
    /// creating an entry changes its directory's time.
    times: Vec<(PathBuf, u64)>,
    /// A cache of the most recently opened parent directory, with its path in the tar. Consecutive entries usually have
    /// the same parent.
    parent: Option<(PathBuf, Rc<Directory>)>,
    buffer: Vec<u8>,
}

/// The location in the container at which a tar entry is created.
struct Place {
    directory: Rc<Directory>,
    name: CString,
    /// The path in the container, with all links resolved.
    path: PathBuf,
}

impl Place {
    fn parent(&self) -> BorrowedFd<'_> {
        self.directory.opened.as_fd()
    }

    /// The type of the file that already exists at this place, if any.
    fn kind(&self) -> Option<FileType> {
        let found = rustix::fs::statat(self.parent(), &self.name, AtFlags::SYMLINK_NOFOLLOW);
        found.ok().map(|stat| FileType::from_raw_mode(stat.st_mode))
    }

    /// Removes whatever exists at this place. A directory is removed recursively, as the Engine does.
    fn clear(&self) -> io::Result<()> {
        let removed = files::remove(self.parent(), &self.name);
        removed.map_err(|reason| io::Error::other(format!("cannot be replaced: {reason}")))
    }

    /// Creates a new file. It checks for an existing file only if the creation fails, because that case is rare, and on
    /// overlayfs the check costs more than the creation.
    fn create_file(&self) -> io::Result<OwnedFd> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let open = || rustix::fs::openat(self.parent(), &self.name, flags, Mode::RUSR | Mode::WUSR);
        match open() {
            Err(Errno::EXIST) => {
                self.clear()?;
                Ok(open()?)
            }
            opened => Ok(opened?),
        }
    }
}

impl Unpacker {
    fn unpack(&mut self, entry: &mut Entry<'_>) -> Result<(), InjectError> {
        let directory = self.parent_of(entry).map_err(|error| entry.no_directory(error))?;
        let name = entry.path.file_name().unwrap_or_default();
        let path = directory.path.join(name);
        let name = CString::new(name.as_bytes()).map_err(|_| entry.refuse(Refusal::ZeroByte))?;
        let place = Place { directory, name, path };
        match &entry.kind {
            Kind::File => self.file(entry, &place),
            Kind::Directory => self.directory(entry, place),
            Kind::Symlink(to) => self.symlink(entry, place, to),
            Kind::HardLink(to) => self.hard_link(entry, place, to),
            Kind::Fifo => self.fifo(entry, &place).map_err(|error| entry.failed(error)),
        }
    }

    /// The directory that an entry lies in, made if it is missing.
    fn parent_of(&mut self, entry: &Entry<'_>) -> Result<Rc<Directory>, WalkError> {
        let parent = entry.parent();
        if let Some((known, directory)) = &self.parent
            && known == parent
        {
            return Ok(Rc::clone(directory));
        }
        let found = Rc::new(self.target.enter(parent, Some(self.owner), |link| self.links.contains(link))?);
        self.parent = Some((parent.to_owned(), Rc::clone(&found)));
        Ok(found)
    }

    fn file(&mut self, entry: &mut Entry<'_>, place: &Place) -> Result<(), InjectError> {
        let mut file = File::from(place.create_file().map_err(|error| entry.failed(error))?);
        self.copy(entry, &mut file)?;
        self.replaced(&entry.path, &place.path);
        let set = self.set_metadata(&file, entry).and_then(|()| files::set_mtime(&file, seconds(entry.mtime), 0));
        set.map_err(|error| entry.failed(error))
    }

    fn copy(&mut self, entry: &mut Entry<'_>, file: &mut File) -> Result<(), InjectError> {
        let mut missing = entry.size;
        loop {
            let read = entry.content.read(&mut self.buffer).map_err(InjectError::Input)?;
            if read == 0 && missing > 0 {
                let reason = format!("the tar ends within {}", entry.path.display());
                return Err(InjectError::Input(io::Error::new(io::ErrorKind::UnexpectedEof, reason)));
            }
            if read == 0 {
                return Ok(());
            }
            missing = missing.saturating_sub(read as u64);
            file.write_all(&self.buffer[..read]).map_err(|error| entry.failed(error))?;
        }
    }

    fn directory(&mut self, entry: &Entry<'_>, place: Place) -> Result<(), InjectError> {
        let failed = |error: Errno| entry.failed(error);
        match rustix::fs::mkdirat(place.parent(), &place.name, Mode::RWXU) {
            Ok(()) => {}
            Err(Errno::EXIST) => {
                if let Some(found) = self.directory_behind(entry, &place)? {
                    // The image has a symbolic link where the tar has a directory. Unpack into the link's target, but
                    // do not apply the entry's metadata, because the link and its target belong to the image.
                    self.parent = Some((entry.path.clone(), Rc::new(found)));
                    return Ok(());
                }
            }
            Err(error) => return Err(failed(error)),
        }
        self.replaced(&entry.path, &place.path);
        let opened = files::open_dir(place.parent(), &place.name).map_err(failed)?;
        self.set_metadata(&opened, entry).map_err(failed)?;
        self.times.push((place.path.clone(), entry.mtime));
        self.parent = Some((entry.path.clone(), Rc::new(Directory { path: place.path, opened })));
        Ok(())
    }

    /// Handles a directory entry whose path already exists. If the image has a symbolic link to a directory there,
    /// returns the link's target. Otherwise replaces any non-directory at the path with a new directory, and returns
    /// `None`.
    fn directory_behind(&self, entry: &Entry<'_>, place: &Place) -> Result<Option<Directory>, InjectError> {
        let kind = place.kind();
        if kind == Some(FileType::Symlink) && !self.links.contains(&place.path) {
            let link = Path::new(OsStr::from_bytes(place.name.as_bytes()));
            match place.directory.enter(link, Some(self.owner), |link| self.links.contains(link)) {
                Ok(found) => return Ok(Some(found)),
                Err(WalkError::NoDirectory(_)) => {} // replaced, like any file
                Err(error) => return Err(entry.no_directory(error)),
            }
        }
        // Replace anything that is not a directory. An existing directory keeps its contents, and gets the mode and
        // owner of the tar entry.
        if kind != Some(FileType::Directory) {
            place.clear().map_err(|error| entry.failed(error))?;
            let made = rustix::fs::mkdirat(place.parent(), &place.name, Mode::RWXU);
            made.map_err(|error| entry.failed(error))?;
        }
        Ok(None)
    }

    fn symlink(&mut self, entry: &Entry<'_>, place: Place, to: &Path) -> Result<(), InjectError> {
        if place.kind() == Some(FileType::Directory) {
            let removed = rustix::fs::unlinkat(place.parent(), &place.name, AtFlags::REMOVEDIR);
            removed.map_err(|error| match error {
                Errno::NOTEMPTY | Errno::EXIST | Errno::BUSY => {
                    entry.refuse(Refusal::ReplacesDirectory(place.path.clone()))
                }
                error => entry.failed(error),
            })?;
        }
        place.clear().map_err(|error| entry.failed(error))?;
        let made = rustix::fs::symlinkat(to, place.parent(), &place.name);
        made.and_then(|()| self.own_by_name(&place)).map_err(|error| entry.failed(error))?;
        set_mtime_by_name(&place, entry.mtime).map_err(|error| entry.failed(error))?;
        self.replaced(&entry.path, &place.path);
        self.links.insert(place.path);
        Ok(())
    }

    fn hard_link(&mut self, entry: &Entry<'_>, place: Place, to: &Path) -> Result<(), InjectError> {
        let failed = |error: Errno| match error {
            Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::PERM => entry.refuse(Refusal::HardLinkToNoFile),
            error => entry.failed(error),
        };
        let parent = to.parent().unwrap_or(Path::new(""));
        let from = self.target.enter(parent, None, |link| self.links.contains(link)).map_err(|error| match error {
            WalkError::Io(error) => Errno::from_io_error(&error).map_or_else(|| entry.failed(error), failed),
            error => entry.refuse(Refusal::HardLinkToNothing(error)),
        })?;
        let name = to.file_name().unwrap_or_default();
        let target = from.path.join(name);
        if target != place.path {
            rustix::fs::statat(&from.opened, name, AtFlags::SYMLINK_NOFOLLOW).map_err(failed)?;
            place.clear().map_err(|error| entry.failed(error))?;
            let linked = rustix::fs::linkat(&from.opened, name, place.parent(), &place.name, AtFlags::empty());
            linked.map_err(failed)?;
            self.replaced(&entry.path, &place.path);
        }
        // A hard link to a symbolic link is a symbolic link too.
        if self.links.contains(&target) {
            self.links.insert(place.path);
        }
        Ok(())
    }

    fn fifo(&mut self, entry: &Entry<'_>, place: &Place) -> io::Result<()> {
        place.clear()?;
        self.replaced(&entry.path, &place.path);
        rustix::fs::mknodat(place.parent(), &place.name, FileType::Fifo, Mode::RUSR, 0)?;
        self.own_by_name(place)?;
        rustix::fs::chmodat(place.parent(), &place.name, Mode::from_raw_mode(entry.mode), AtFlags::empty())?;
        Ok(set_mtime_by_name(place, entry.mtime)?)
    }

    /// Records that the file at a path has been replaced. This invalidates the cached parent directory if it was opened
    /// through that path.
    fn replaced(&mut self, name: &Path, path: &Path) {
        self.links.remove(path);
        if self.parent.as_ref().is_some_and(|(known, _)| known.starts_with(name)) {
            self.parent = None;
        }
    }

    /// Sets a file's owner, mode and extended attributes. The owner comes first, because changing the owner clears the
    /// set-user-id bit and the file capability.
    fn set_metadata(&self, file: impl AsFd, entry: &Entry<'_>) -> Result<(), Errno> {
        let (uid, gid) = self.owner.ids();
        rustix::fs::fchown(&file, uid, gid)?;
        rustix::fs::fchmod(&file, Mode::from_raw_mode(entry.mode))?;
        for (name, value) in &entry.attributes {
            match rustix::fs::fsetxattr(&file, name.as_str(), value, XattrFlags::empty()) {
                // Like the Docker Engine, skip attributes that the file system does not support or that the container
                // may not set. File capabilities are the exception: failing to set them is an error.
                Err(Errno::NOTSUP | Errno::PERM) if name != CAPABILITY => {}
                set => set?,
            }
        }
        Ok(())
    }

    fn own_by_name(&self, place: &Place) -> Result<(), Errno> {
        let (uid, gid) = self.owner.ids();
        rustix::fs::chownat(place.parent(), &place.name, uid, gid, AtFlags::SYMLINK_NOFOLLOW)
    }

    fn set_times(self) -> io::Result<()> {
        let root = Directory::root()?;
        for (path, mtime) in self.times {
            // Skip a directory that cannot be opened, because a later entry of the tar may have replaced the directory.
            let Ok(parent) = files::open_parent(&root.opened, &path) else { continue };
            let Some(directory) = path.file_name().and_then(|name| files::open_dir(&parent, name).ok()) else {
                continue;
            };
            let set = files::set_mtime(directory, seconds(mtime), 0);
            set.map_err(|error| io::Error::other(format!("the time of {}: {error}", path.display())))?;
        }
        Ok(())
    }
}

fn set_mtime_by_name(place: &Place, mtime: u64) -> Result<(), Errno> {
    let times = files::mtime(seconds(mtime), 0);
    rustix::fs::utimensat(place.parent(), &place.name, &times, AtFlags::SYMLINK_NOFOLLOW)
}

fn seconds(mtime: u64) -> i64 {
    i64::try_from(mtime).unwrap_or(0)
}
