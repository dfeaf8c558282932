//! Prepares a new root as the Engine prepares a container's: with its own files, and with a mount point for each mount.
//! The root's files are hostile. Nothing else uses it yet, and no path leaves it.

use std::ffi::{CString, OsStr, OsString};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{FileType, Mode, OFlags, ResolveFlags, fstat, mkdirat, mknodat, openat2, readlinkat, symlinkat};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::walk;
use crate::files;

/// The kernel's limit for the links in one path.
const LINKS_MAX: usize = 40;

/// A mount that sits directly on a container's root, such as `/proc` or a cache.
pub(super) struct Mount {
    /// A step can rename a directory above a mount, so it is held by a descriptor.
    pub(super) tree: OwnedFd,
    pub(super) at: PathBuf,
    /// Whether the container was created with this path, which may then lead through links.
    pub(super) is_asked_for: bool,
}

/// The mount points in a new root. Its paths have no leading `/`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct MountPoints {
    /// For each mount, in their order, its path in the container and its path in the new root.
    pub moves: Vec<(PathBuf, PathBuf)>,
    /// The directories that were created above them, outermost first.
    pub parents: Vec<PathBuf>,
}

pub(super) fn create(root: &OwnedFd, mounts: &[Mount]) -> io::Result<MountPoints> {
    let mut points = MountPoints::default();
    for mount in mounts {
        let is_directory = FileType::from_raw_mode(fstat(&mount.tree)?.st_mode).is_dir();
        let path = resolve(root, &mount.at, is_directory, &mut points.parents)?;
        let overlaps = points.moves.iter().any(|(_, other)| other.starts_with(&path) || path.starts_with(other));
        if overlaps || !mount.is_asked_for && Path::new("/").join(&path) != mount.at {
            return Err(io::Error::other(format!(
                "the mount point {} leads to /{}",
                mount.at.display(),
                path.display()
            )));
        }
        points.moves.push((mount.at.clone(), path));
    }
    Ok(points)
}

/// Follows the links in a path, and creates what is missing. The result has no link and no leading `/`.
fn resolve(root: &OwnedFd, path: &Path, is_directory: bool, parents: &mut Vec<PathBuf>) -> io::Result<PathBuf> {
    let backwards = |path: &Path| path.components().rev().map(|part| part.as_os_str().to_owned()).collect::<Vec<_>>();
    let mut left: Vec<OsString> = backwards(path);
    let mut resolved = PathBuf::new();
    let mut links = 0;
    while let Some(name) = left.pop() {
        match Path::new(&name).components().next() {
            Some(Component::RootDir) => resolved.clear(),
            Some(Component::ParentDir) => drop(resolved.pop()),
            Some(Component::Normal(_)) => {
                let directory = open(root, &resolved)?;
                match readlinkat(&directory, &name, Vec::new()) {
                    Ok(_) if links == LINKS_MAX => return Err(failed(path.display())(Errno::LOOP)),
                    Ok(target) => {
                        links += 1;
                        left.extend(backwards(Path::new(OsStr::from_bytes(target.as_bytes()))));
                        continue;
                    }
                    Err(Errno::NOENT) if left.is_empty() && !is_directory => create_file(&directory, &name, 0o755)?,
                    Err(Errno::NOENT) => {
                        mkdirat(&directory, &name, Mode::from(0o755))?;
                        parents.extend((!left.is_empty()).then(|| resolved.join(&name)));
                    }
                    Err(Errno::INVAL) => {} // not a link
                    Err(error) => return Err(failed(path.display())(error)),
                }
                resolved.push(name);
            }
            _ => {}
        }
    }
    Ok(resolved)
}

/// Gives a root the files of the Engine's init layer, such as `/.dockerenv`, where a step has changed them. The Engine
/// puts that layer on top. Here it is below the steps' layers, so that it does not hide the mode of their `/etc`.
pub(super) fn restore_init(root: &OwnedFd, init: &Path) -> io::Result<()> {
    walk(init, |path, entry, kind| {
        let about = entry.metadata()?;
        let is_same = || open(root, path).and_then(|file| Ok(fstat(file)?)).is_ok_and(|it| it.st_ino == about.ino());
        if kind.is_dir() || is_same() {
            return Ok(());
        }
        let directory = files::open_parent(root, path)?;
        let name = entry.file_name();
        files::remove(&directory, &CString::new(name.as_bytes())?).map_err(io::Error::other)?;
        if kind.is_symlink() {
            Ok(symlinkat(std::fs::read_link(entry.path())?, directory, name)?)
        } else {
            create_file(directory, &name, about.mode())
        }
    })
}

fn create_file(directory: impl AsFd, name: &OsStr, mode: u32) -> io::Result<()> {
    Ok(mknodat(directory, name, FileType::RegularFile, Mode::from_raw_mode(mode), 0)?)
}

/// Finds a path in a root without following links, and without opening the file.
pub(super) fn open(root: impl AsFd, path: &Path) -> io::Result<OwnedFd> {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_SYMLINKS;
    openat2(root, Path::new("/").join(path), flags, Mode::empty(), resolve).map_err(failed(path.display()))
}

/// Like [`open`], but follows links as a process with that root would.
pub(super) fn follow(root: impl AsFd, path: &Path) -> io::Result<OwnedFd> {
    loop {
        match openat2(&root, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), ResolveFlags::IN_ROOT) {
            // Any rename or mount on the host can make the kernel distrust a `..`.
            Err(Errno::AGAIN) => {}
            opened => return opened.map_err(failed(path.display())),
        }
    }
}

pub(super) fn failed(what: impl std::fmt::Display) -> impl Fn(Errno) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{what}: {error}"))
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::os::unix::fs::symlink;

    use super::*;

    fn points(root: &Path, mounts: &[(&str, bool)]) -> io::Result<MountPoints> {
        let directory = || OwnedFd::from(File::open(root).unwrap());
        let mount = |&(at, is_asked_for): &(&str, bool)| Mount { tree: directory(), at: at.into(), is_asked_for };
        create(&directory(), &mounts.iter().map(mount).collect::<Vec<_>>())
    }

    #[test]
    fn links_stay_in_the_root_and_missing_directories_are_created() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("home")).unwrap();
        symlink("../../../data/me", root.path().join("home/me")).unwrap();
        let found = points(root.path(), &[("/home/me/.cache/pip", true)]).unwrap();
        assert_eq!(found.moves, [("/home/me/.cache/pip".into(), "data/me/.cache/pip".into())]);
        assert_eq!(found.parents, ["data", "data/me", "data/me/.cache"].map(Path::new));
        assert!(root.path().join("data/me/.cache/pip").is_dir());
    }

    #[test]
    fn no_link_moves_a_mount_of_the_engine_or_covers_one() {
        let root = tempfile::tempdir().unwrap();
        for (name, target) in [("proc", "/elsewhere"), ("cache", "/dev/longshore"), ("top", "/"), ("loop", "loop")] {
            symlink(target, root.path().join(name)).unwrap();
        }
        for mount in [("/proc", false), ("/cache", true), ("/top", true), ("/loop", true)] {
            assert!(points(root.path(), &[("/dev", false), mount]).is_err(), "{mount:?}");
        }
    }
}
