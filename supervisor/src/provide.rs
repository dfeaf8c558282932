//! Sets up what a command has only while it runs, and removes it afterwards: its secrets' files, its data row, the
//! files for its values and summary, and its caches.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, fchown, lchown, symlink};
use std::path::{Path, PathBuf};

use longshore_supervisor::wire::{
    CHECKSUM_PATH, CacheMount, CannotStart, Fault, PRIVATE_DIR, ROW_PATH, SUMMARY_PATH, StartCommand, VALUES_PATH,
};
use rustix::fs::{AtFlags, FlockOperation, flock, symlinkat, unlinkat};
use rustix::io::Errno;

use crate::directory::{Directory, Owner};
use crate::displaced::Displaced;

/// The exit code that a step gets if a secret's file cannot be created or removed. Shells use this code for "cannot
/// execute".
pub(crate) const SECRET_FAILED: u8 = 126;

/// Beside each secret's file, a link with this extension names the path at which the command reads the secret.
const BACK_LINK: &str = "link";

/// The cache locks and secret files of a running command. Dropping this value unlocks the caches and removes the
/// secrets.
#[derive(Default)]
pub(crate) struct Provided {
    locks: Vec<File>,
    /// The secret files and their symbolic links, which are removed after the command. Each entry has the open parent
    /// directory (the command might move it), the file name, and any original file that must be put back.
    remove: Vec<(Directory, OsString, Option<Displaced>)>,
}

impl Provided {
    pub(crate) fn new(start: &StartCommand, owner: Owner) -> Result<Self, CannotStart> {
        let cannot = |exit, fault, reason| CannotStart { id: start.id.clone(), exit, reason, fault };
        let mut provided = Self::default();
        for path in &start.unmounted {
            let _ = give_back(Path::new(path)); // a step that can write above it may have removed it
        }
        for cache in &start.caches {
            match lock(cache, owner) {
                Ok(Some(lock)) => provided.locks.push(lock),
                Ok(None) => return Err(cannot(None, Fault::Busy, cache.path.clone())),
                Err(error) => return Err(cannot(None, Fault::Container, format!("the cache {}: {error}", cache.path))),
            }
        }
        let files = [(start.values, VALUES_PATH), (start.summary, SUMMARY_PATH), (start.checksum, CHECKSUM_PATH)];
        for (_, path) in files.into_iter().filter(|(is_wanted, _)| *is_wanted) {
            // The files are world-writable, because a script may switch users.
            let failed = |error| cannot(None, Fault::Container, format!("{path}: {error}"));
            let file = create(Path::new(path), owner).map_err(failed)?;
            rustix::fs::fchmod(&file, rustix::fs::Mode::from_raw_mode(0o666)).map_err(|error| failed(error.into()))?;
        }
        if let Some(row) = &start.row {
            add_row(row, owner).map_err(|error| cannot(None, Fault::Container, format!("{ROW_PATH}: {error}")))?;
        }
        for (n, secret) in start.secrets.iter().enumerate() {
            let Some(link) = &secret.file else { continue };
            let failed =
                |error| cannot(Some(SECRET_FAILED), Fault::Request, format!("the secret's file {link}: {error}"));
            provided.add_secret(n, &secret.value, Path::new(link), owner).map_err(failed)?;
        }
        Ok(provided)
    }

    /// Writes a secret to a file, and creates a symbolic link to it at `link`. The file is in memory, so no commit
    /// includes it. Only the link is among the container's files.
    fn add_secret(&mut self, n: usize, value: &str, link: &Path, owner: Owner) -> io::Result<()> {
        let root = Directory::root()?;
        let name = format!("secret-{n}");
        let enter = |path: &Path| root.enter(path, Some(owner), |_| false).map_err(io::Error::other);
        let path = Path::new(PRIVATE_DIR).join(&name);
        let mut file = create(&path, owner)?;
        self.remove.push((enter(Path::new(PRIVATE_DIR))?, name.into(), None));
        file.write_all(value.as_bytes())?;
        let back_link = path.with_extension(BACK_LINK);
        let _ = fs::remove_file(&back_link); // a failed start may have left it
        self.remove.push((enter(Path::new(PRIVATE_DIR))?, format!("secret-{n}.{BACK_LINK}").into(), None));
        symlink(link, back_link)?;

        let name = link.file_name().ok_or(io::ErrorKind::InvalidFilename)?;
        let parent = enter(link.parent().unwrap_or(Path::new("/")))?;
        let displaced = Displaced::take(&parent.opened, name)?;
        let linked = symlinkat(&path, &parent.opened, name);
        self.remove.push((parent, name.to_owned(), displaced));
        Ok(linked?)
    }

    /// Removes the secret files, and restores the files that they had replaced. Fails if such a file cannot be
    /// restored.
    pub(crate) fn withdraw(&mut self) -> Result<(), String> {
        let mut result = Ok(());
        // Remove whatever is at each secret's path, even if it is no longer our symbolic link. Programs such as
        // `sed -i` replace the link with an edited copy of the secret.
        for (directory, name, displaced) in self.remove.drain(..).rev() {
            let _ = unlinkat(&directory.opened, &name, AtFlags::empty()); // the command may have removed it
            match displaced.map(|file| file.put_back(&directory.opened, &name)) {
                // `NotFound` is not an error: the command may have removed the file's directory.
                Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => {
                    result = Err(format!("the file {} cannot be put back after its secret: {error}", name.display()));
                }
                _ => {}
            }
        }
        result
    }
}

impl Drop for Provided {
    fn drop(&mut self) {
        let _ = self.withdraw(); // after a failed start, the start's own error is reported
    }
}

/// For each secret that the running command has as a file: the link among the step's files, and the file itself.
pub(crate) fn secret_links() -> impl Iterator<Item = (PathBuf, PathBuf)> {
    let entries = fs::read_dir(PRIVATE_DIR).into_iter().flatten().flatten().map(|entry| entry.path());
    let back_links = entries.filter(|path| path.extension().is_some_and(|it| it == BACK_LINK));
    back_links.filter_map(|path| Some((path.read_link().ok()?, path.with_extension(""))))
}

/// Changes the owner of a former mount point to the owner of its parent directory. The Docker Engine creates mount
/// points as root, and they cannot be changed while something is mounted on them. So a snapshot contains them as
/// root-owned directories, even in a user's home.
fn give_back(mount_point: &Path) -> io::Result<()> {
    let own = fs::symlink_metadata(mount_point)?;
    let above = fs::metadata(mount_point.join(".."))?;
    if own.is_dir() && own.uid() == 0 && above.uid() != 0 && fs::read_dir(mount_point)?.next().is_none() {
        lchown(mount_point, Some(above.uid()), Some(above.gid()))?;
    }
    Ok(())
}

/// Writes the row's file. It is world-readable, because a script may switch users. It is deleted when `/dev` is
/// cleaned.
fn add_row(row: &str, owner: Owner) -> io::Result<()> {
    let mut file = create(Path::new(ROW_PATH), owner)?;
    rustix::fs::fchmod(&file, rustix::fs::Mode::from_raw_mode(0o444))?;
    file.write_all(row.as_bytes())
}

pub(crate) fn has_summary() -> bool {
    fs::symlink_metadata(SUMMARY_PATH).is_ok_and(|file| file.len() > 0)
}

fn create(path: &Path, owner: Owner) -> io::Result<File> {
    DirBuilder::new().recursive(true).mode(0o711).create(PRIVATE_DIR)?;
    let _ = fs::remove_file(path); // a failed start may have left the file
    let file = OpenOptions::new().write(true).create_new(true).mode(0o400).open(path)?;
    fchown(&file, Some(owner.uid), Some(owner.gid))?;
    Ok(file)
}

/// Locks a cache. Returns `None` if another command holds the lock. The kernel keeps the lock, so it holds among all
/// workers of a host, and ends with the container.
fn lock(cache: &CacheMount, owner: Owner) -> io::Result<Option<File>> {
    let directory = File::open(&cache.path)?;
    let operation =
        if cache.exclusive { FlockOperation::NonBlockingLockExclusive } else { FlockOperation::NonBlockingLockShared };
    match flock(&directory, operation) {
        Err(Errno::WOULDBLOCK) => return Ok(None),
        locked => locked?,
    }
    // Give the cache to the command's user, because the Engine creates the cache's directory with root as its owner.
    if owner.uid != 0 && directory.metadata()?.uid() == 0 {
        fchown(&directory, Some(owner.uid), Some(owner.gid))?;
    }
    Ok(Some(directory))
}
