//! Works out how to undo a step's file changes, by comparing the container's overlay upper directory with its recorded
//! baseline and with the image.

use std::collections::HashMap;
use std::fs;
use std::io::{self, Read as _, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::baseline::{Baseline, until_tick};
use super::entry::{self, Details, Directory, Entry, Stamp};
use super::image::{self, Found, Layers};
use super::unfit::{Obstacle, Unfit};
use super::walk;
use crate::wire::{FileTime, Original, Undo};

/// The most entries that one comparison examines. Removing more files takes longer than starting a container.
const ENTRIES_MAX: usize = 10_000;

/// The most files and bytes that one reset restores. Restoring more takes longer than starting a container.
const RESTORED_MAX: usize = 1_000;
const RESTORED_BYTES_MAX: u64 = 32 << 20;

/// The maximum amount of file content that one comparison reads. It allows for the files that the previous reset
/// restored, plus the same amount of files that the step has rewritten.
const COMPARED_BYTES_MAX: u64 = 2 * RESTORED_BYTES_MAX;

/// The maximum total size of the paths, link targets and attributes in an [`Undo`]. The message must fit into one
/// frame, and JSON takes up to four characters for each byte.
const NAME_BYTES_MAX: usize = 512 * 1024;

/// This many unchanged entries per comparison do not count towards `IDLE_MAX`. Checking so few is cheap compared with
/// the two messages that every comparison needs anyway.
const IDLE_FREE: usize = 100;

/// A container is replaced once its resets have checked this many unchanged entries in total. Checking this many takes
/// as long as creating a new container, so the rule wastes at most twice as much time as the optimal choice would.
const IDLE_MAX: usize = 40_000;

/// How a container differs from its baseline.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Difference {
    /// The operations that restore the baseline.
    pub undo: Undo,
    /// Whether committing the container would lose no metadata of the image's files. A reset restores an image file by
    /// copying it into the upper directory. A later commit then includes that copy, and may drop some of its metadata.
    pub commits_exactly: bool,
    /// Whether a directory of the image had to be recreated. A command can notice this: overlayfs lets it rename the
    /// recreated directory, but not the original in a new container.
    pub recreated_directory: bool,
    /// For each file to restore, the host path of its original content, and its length.
    #[serde(skip)]
    sources: Vec<(PathBuf, u64)>,
}

impl Difference {
    /// Writes the original contents of all files to restore, in the format of
    /// [`ORIGINALS_FILE`](crate::wire::ORIGINALS_FILE).
    pub fn write_originals(&self, out: &mut impl Write) -> io::Result<()> {
        for (source, bytes) in &self.sources {
            if io::copy(&mut entry::open(source)?.take(*bytes), out)? != *bytes {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(())
    }
}

impl Baseline {
    /// Computes the operations that restore the baseline. Also remembers which files are identical to the image's
    /// files, so that the next call need not read them again.
    pub fn diff(&mut self, root: Option<FileTime>) -> Result<Difference, Unfit> {
        self.check_root(root)?;
        if let Some(layer) = self.overlay.lost_layer() {
            return Err(Obstacle::Unreadable.because(&format!("its layer {} was deleted", layer.display())));
        }
        if self.idle > IDLE_MAX {
            return Err(Obstacle::Worn.because("earlier steps left too many files to compare"));
        }
        let Diff { mut difference, mut copies, idle, .. } = Diff::of(self)?;
        // Remember a file as identical to the image's only if a later change would show in its ctime. A file that was
        // written within the current clock tick is compared again next time, which is faster than waiting for the next
        // tick.
        copies.retain(|_, stamp| self.times_show_changes(stamp.changed) && until_tick(stamp.changed).is_zero());
        self.copies = copies;
        self.idle += idle.saturating_sub(IDLE_FREE);
        self.commits_exactly &= difference.commits_exactly;
        difference.commits_exactly = self.commits_exactly;
        Ok(difference)
    }
}

/// The working state of one comparison between a container and its baseline.
#[derive(Default)]
pub(super) struct Diff {
    pub(super) difference: Difference,
    /// The files of the upper directory that equal the image's.
    pub(super) copies: HashMap<PathBuf, Stamp>,
    /// The number of examined entries that had not changed since the last comparison.
    pub(super) idle: usize,
    /// The number of entries examined so far.
    seen: usize,
    /// How many of the baseline's files and directories still exist.
    kept: usize,
    name_bytes: usize,
    restored_bytes: u64,
    compared_bytes: u64,
}

/// A directory whose entries still have to be compared. It existed when the parent step ended.
struct Pending<'a> {
    path: PathBuf,
    /// The image layers whose entries were visible in this directory when the parent step ended.
    layers: Layers<'a>,
    /// Whether the lower layers are now hidden, because this directory or one above it was removed or recreated.
    hides: bool,
    /// The modification time that the directory had when the parent step ended.
    modified: FileTime,
    /// The directory's modification time in the upper directory. `None` if it is gone.
    now: Option<FileTime>,
}

impl Diff {
    pub(super) fn of(baseline: &Baseline) -> Result<Self, Unfit> {
        let Baseline { overlay, entries, .. } = baseline;
        let mut diff = Self::default();
        diff.difference.commits_exactly = true;
        let root = Path::new("");
        let now = Entry::read(&overlay.upper, overlay.prefix())?;
        let (Some(Entry::Directory(before)), Some(Entry::Directory(now))) = (entries.get(root), now) else {
            return Err(Obstacle::Unreadable.because("its upper directory is gone"));
        };
        diff.kept = 1;
        let layers = overlay.lower.iter().map(PathBuf::as_path).collect();
        // Never treat the root directory as opaque, because overlayfs ignores that attribute on the root and always
        // merges all layers there.
        let mut pending = vec![diff.enter(root, &before.details, Directory { opaque: false, ..now }, layers)?];
        while let Some(directory) = pending.pop() {
            diff.look_into(baseline, &directory, &mut pending)?;
        }
        if diff.kept != entries.values().filter(|entry| !matches!(entry, Entry::Whiteout)).count() {
            return Err(Obstacle::NoOriginal.because("a file that only this container had was removed"));
        }
        Ok(diff)
    }

    fn look_into<'a>(
        &mut self,
        baseline: &Baseline,
        directory: &Pending<'a>,
        pending: &mut Vec<Pending<'a>>,
    ) -> Result<(), Unfit> {
        let Pending { path, layers, hides, modified, now } = directory;
        let changes = |diff: &Self| diff.difference.undo.added.len() + diff.difference.undo.restored.len();
        let changes_before = changes(self);
        // If this directory now hides the image's layers, also check the names from those layers. Any such name that is
        // missing from the upper directory has been deleted, even though it has no whiteout.
        let hidden = image::names(path, if *hides { layers } else { &[] }, ENTRIES_MAX)?;
        let mut names = hidden.ok_or_else(|| Obstacle::TooMuch.at(path, "had too many files"))?;
        if now.is_some() {
            for entry in fs::read_dir(baseline.overlay.upper.join(path))? {
                names.insert(entry?.file_name());
                self.allow(names.len() <= ENTRIES_MAX)?;
            }
        }
        for name in names {
            let below = self.compare(baseline, &path.join(name), directory)?;
            pending.extend(below.map(|below| Pending { hides: below.hides || *hides, ..below }));
        }
        // Undoing changes in a directory also updates its modification time, which must then be restored.
        if *now != Some(*modified) || changes(self) > changes_before {
            let path = self.encode(path)?;
            self.difference.undo.times.push((path, *modified));
        }
        Ok(())
    }

    /// Compares one entry of a directory. If the entry was a directory in the parent step's files, returns it so that
    /// its contents are compared later.
    fn compare<'a>(
        &mut self,
        baseline: &Baseline,
        path: &Path,
        above: &Pending<'a>,
    ) -> Result<Option<Pending<'a>>, Unfit> {
        self.count()?;
        let upper = baseline.overlay.upper.join(path);
        let prefix = baseline.overlay.prefix();
        // Read the entry only if its parent directory still exists, because a symbolic link might have replaced that
        // directory.
        let now = if above.now.is_some() { Entry::read(&upper, prefix)? } else { None };
        let of_image = || image::look_up(path, &above.layers, prefix);
        match (baseline.entries.get(path), now.unwrap_or(Entry::Whiteout)) {
            (Some(Entry::File(before)), Entry::File(now)) if *before == now => {
                self.kept += 1;
                self.idle += 1;
            }
            // Require the directory to have the same inode as before. A different inode may mean that the original
            // directory was moved elsewhere, together with any cache that is mounted inside it.
            (Some(Entry::Directory(before)), Entry::Directory(now))
                if before.inode == now.inode && (now.opaque || !before.opaque) =>
            {
                self.kept += 1;
                let layers = match of_image()? {
                    Some(Found::Directory(_, layers)) if !before.opaque => layers,
                    _ => Vec::new(),
                };
                return self.enter(path, &before.details, now, layers).map(Some);
            }
            (Some(Entry::Whiteout), now) => self.remove(path, &now, &upper, prefix)?,
            (Some(_), _) => return Err(Obstacle::NoOriginal.at(path, "was changed, and only this container had it")),
            (None, Entry::File(now)) if baseline.copies.get(path) == Some(&now) => {
                self.copies.insert(path.to_owned(), now);
                self.idle += 1;
            }
            (None, now) => match (of_image()?, now) {
                (None, now) => self.remove(path, &now, &upper, prefix)?,
                (Some(Found::File(source)), now) => self.compare_file(path, source, &now, &upper, prefix)?,
                (Some(Found::Directory(before, layers)), Entry::Directory(now)) => {
                    self.difference.commits_exactly &= before.survives_commit();
                    self.difference.recreated_directory |= now.opaque;
                    return self.enter(path, &before, now, layers).map(Some);
                }
                (Some(Found::Directory(before, layers)), now) => {
                    self.remove(path, &now, &upper, prefix)?;
                    self.restore(path, &before)?;
                    let path = path.to_owned();
                    let modified = before.original.modified;
                    return Ok(Some(Pending { path, layers, hides: true, modified, now: None }));
                }
            },
        }
        Ok(None)
    }

    /// Compares the metadata of a directory that still exists. Its entries are compared later.
    fn enter<'a>(
        &mut self,
        path: &Path,
        before: &Details,
        now: Directory,
        layers: Layers<'a>,
    ) -> Result<Pending<'a>, Unfit> {
        let Directory { opaque, details, .. } = now;
        if details.flags != before.flags {
            return Err(Obstacle::Irreversible.at(path, "has other flags"));
        }
        let modified = before.original.modified;
        let now = details.original.modified;
        if (Original { modified, ..details.original }) != before.original {
            self.restore(path, before)?;
        } else if now == modified {
            self.idle += 1;
        }
        Ok(Pending { path: path.to_owned(), layers, hides: opaque, modified, now: Some(now) })
    }

    /// Compares whatever is at `upper` with a file of the image.
    fn compare_file(
        &mut self,
        path: &Path,
        source: PathBuf,
        now: &Entry,
        upper: &Path,
        prefix: &str,
    ) -> Result<(), Unfit> {
        let before = Details::read(&source, prefix)?;
        let before = before.ok_or_else(|| Obstacle::Irreversible.at(path, "was a special file"))?;
        if before.is_linked {
            return Err(Obstacle::HardLink.at(path, "was changed, and had hard links"));
        }
        let bytes = before.original.bytes;
        match now {
            Entry::File(stamp) if Details::read(upper, prefix)?.as_ref() == Some(&before) => {
                self.compared_bytes += bytes;
                self.allow(self.compared_bytes <= COMPARED_BYTES_MAX)?;
                if bytes == 0 || entry::have_same_content(&source, upper, bytes)? {
                    self.difference.commits_exactly &= before.survives_commit();
                    self.copies.insert(path.to_owned(), *stamp);
                    return Ok(());
                }
            }
            Entry::Directory(_) => self.check_tree(upper, prefix)?,
            Entry::File(_) | Entry::Whiteout => {}
        }
        self.difference.sources.extend((bytes > 0).then_some((source, bytes)));
        self.restore(path, &before)
    }

    fn restore(&mut self, path: &Path, before: &Details) -> Result<(), Unfit> {
        self.restored_bytes += before.original.bytes;
        self.name_bytes += before.original.target.len() + before.attribute_bytes();
        let path = self.encode(path)?;
        self.difference.undo.restored.push((path, before.original.clone()));
        self.allow(self.difference.undo.restored.len() <= RESTORED_MAX && self.restored_bytes <= RESTORED_BYTES_MAX)
    }

    fn remove(&mut self, path: &Path, now: &Entry, upper: &Path, prefix: &str) -> Result<(), Unfit> {
        match now {
            Entry::Whiteout => return Ok(()),
            Entry::Directory(_) => self.check_tree(upper, prefix)?,
            Entry::File(_) => {}
        }
        let path = self.encode(path)?;
        self.difference.undo.added.push(path);
        Ok(())
    }

    /// Checks that a directory which the step created can simply be deleted. It must not have too many entries, or
    /// contain a directory that was moved there from the image (`Entry::read` fails for such a directory). Moved files
    /// need no check, because they are detected as missing at their old paths.
    fn check_tree(&mut self, upper: &Path, prefix: &str) -> Result<(), Unfit> {
        walk(upper, |_, entry, kind| {
            if kind.is_dir() {
                Entry::read(&entry.path(), prefix)?;
            }
            self.count()
        })
    }

    fn count(&mut self) -> Result<(), Unfit> {
        self.seen += 1;
        self.allow(self.seen <= ENTRIES_MAX)
    }

    fn encode(&mut self, path: &Path) -> Result<Vec<u8>, Unfit> {
        self.name_bytes += path.as_os_str().len();
        self.allow(self.name_bytes <= NAME_BYTES_MAX)?;
        Ok(path.as_os_str().as_bytes().to_vec())
    }

    fn allow(&self, is_within_limit: bool) -> Result<(), Unfit> {
        if is_within_limit {
            return Ok(());
        }
        let Self { seen, restored_bytes, .. } = self;
        Err(Obstacle::TooMuch.because(&format!("too much was changed: {seen} files and {restored_bytes} bytes so far")))
    }
}
