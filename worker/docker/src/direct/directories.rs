//! Resolves the directories of a tar to paths in a container. If a directory is a symbolic link in the container, it
//! resolves to the link's target, so that the link is preserved.

use std::collections::{HashMap, HashSet};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use longshore_supervisor::injection::{Walk, WalkError};

/// What is at a path of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Found {
    Nothing,
    Directory,
    /// A symbolic link, and where it points.
    Link(PathBuf),
    Other,
}

/// A container into which a tar is unpacked while the tar is written. The paths passed to these methods have no leading
/// `/`, and only their last component may be a symbolic link.
pub(super) trait Destination: Write {
    /// Returns what is at a path in the container. Some entries that were already written might not be unpacked yet.
    fn look_up(&mut self, path: &Path) -> io::Result<Found>;

    /// Whether a directory is empty.
    fn is_empty(&mut self, path: &Path) -> io::Result<bool>;

    /// Ends the tar, and waits until it is unpacked.
    fn finish(&mut self) -> io::Result<()>;
}

/// A directory in the container.
#[derive(Clone, Debug)]
pub(super) struct Directory {
    /// The directory's path, with all links resolved.
    pub(super) path: PathBuf,
    /// Whether the tar creates the directory. If so, there is no need to ask the container about its contents.
    pub(super) is_new: bool,
}

/// Tracks the path in the container to which each directory of a tar resolves.
#[derive(Default)]
pub(super) struct Directories {
    /// The directories, keyed by their names in the tar. The target directory has the empty name.
    known: HashMap<PathBuf, Directory>,
    /// Symbolic links that the tar made, by their paths in the container.
    links: HashSet<PathBuf>,
    /// Directories that the tar has made or will make, by their paths in the container. They might not exist in the
    /// container yet.
    made: HashSet<PathBuf>,
    /// Directories that must be made before the next entry, parents first.
    pub(super) missing: Vec<PathBuf>,
}

impl Directories {
    /// Resolves the target directory, which contains all other directories.
    pub(super) fn enter_target(&mut self, container: &mut impl Destination, target: &Path) -> Result<(), WalkError> {
        let directory = self.enter(container, Path::new(""), target)?;
        self.known.insert(PathBuf::new(), directory);
        Ok(())
    }

    /// Finds a directory by its name in the tar. Directories that do not exist yet are added to `missing`.
    pub(super) fn find(&mut self, container: &mut impl Destination, name: &Path) -> Result<Directory, WalkError> {
        if let Some(directory) = self.known.get(name) {
            return Ok(directory.clone());
        }
        let last = Path::new(name.file_name().unwrap_or_default());
        let parent = self.find(container, name.parent().unwrap_or(Path::new("")))?;
        let directory = if parent.is_new {
            let path = parent.path.join(last);
            if self.links.contains(&path) {
                return Err(WalkError::OwnLink(path));
            }
            self.make(&path);
            Directory { path, is_new: true }
        } else {
            self.enter(container, &parent.path, last)?
        };
        self.known.insert(name.to_owned(), directory.clone());
        Ok(directory)
    }

    /// Records a directory entry of the tar. Returns whether the entry should be sent to the container. It is not sent
    /// if the container has a symbolic link to a directory at that path.
    pub(super) fn add(
        &mut self,
        container: &mut impl Destination,
        name: &Path,
        parent: &Directory,
    ) -> Result<bool, WalkError> {
        let last = Path::new(name.file_name().unwrap_or_default());
        let path = parent.path.join(last);
        if let Some(known) = self.known.get(name) {
            return Ok(known.path == path); // an entry below it came first
        }
        let found =
            if parent.is_new || self.links.remove(&path) { Found::Nothing } else { self.look_up(container, &path)? };
        let followed = match found {
            Found::Link(_) => match self.enter(container, &parent.path, last) {
                Err(WalkError::NoDirectory(_)) => None, // replaced, like any file
                followed => Some(followed?),
            },
            _ => None,
        };
        let needed = followed.is_none();
        if needed {
            self.made.insert(path.clone());
        }
        let directory = followed.unwrap_or(Directory { path, is_new: found != Found::Directory });
        self.known.insert(name.to_owned(), directory);
        Ok(needed)
    }

    /// Records an entry that is not a directory. The entry replaces whatever had its name.
    pub(super) fn replaced(&mut self, name: &Path, path: &Path) {
        self.links.remove(path);
        self.made.remove(path);
        if self.known.contains_key(name) {
            self.known.retain(|known, _| !known.starts_with(name));
        }
    }

    pub(super) fn add_link(&mut self, path: PathBuf) {
        self.links.insert(path);
    }

    pub(super) fn is_link(&self, path: &Path) -> bool {
        self.links.contains(path)
    }

    fn look_up(&self, container: &mut impl Destination, path: &Path) -> io::Result<Found> {
        if self.made.contains(path) { Ok(Found::Directory) } else { container.look_up(path) }
    }

    fn make(&mut self, path: &Path) {
        if self.made.insert(path.to_owned()) {
            self.missing.push(path.to_owned());
        }
    }

    /// Finds the directory at `path`, seen from the directory `from`. Directories that do not exist yet are added to
    /// `missing`.
    fn enter(&mut self, container: &mut impl Destination, from: &Path, path: &Path) -> Result<Directory, WalkError> {
        let mut at = Directory { path: from.to_owned(), is_new: false };
        let mut walk = Walk::new(path);
        while let Some(name) = walk.next() {
            if name == ".." {
                if !at.path.pop() {
                    return Err(walk.leads_out());
                }
                at.is_new = false;
                continue;
            }
            let path = at.path.join(&name);
            if self.links.contains(&path) {
                return Err(WalkError::OwnLink(path));
            }
            match if at.is_new { Found::Nothing } else { self.look_up(container, &path)? } {
                Found::Nothing => {
                    self.make(&path);
                    at = Directory { path, is_new: true };
                }
                Found::Directory => at.path = path,
                Found::Other => return Err(WalkError::NoDirectory(path)),
                Found::Link(to) => {
                    walk.follow(path, &to)?;
                    if to.is_absolute() {
                        at.path = PathBuf::new();
                    }
                }
            }
        }
        Ok(at)
    }
}
