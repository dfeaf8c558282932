//! Compares a container's upper directory with its baseline and its image.

use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use longshore_supervisor::wire::Undo;

use super::baseline::Baseline;
use super::entry::{Directory, Entry};
use crate::containers::walk;

/// Removing more files takes longer than starting a container.
const ENTRIES_MAX: usize = 10_000;

/// As JSON a byte takes up to four, and an [`Undo`] must fit into one frame.
const PATH_BYTES_MAX: usize = 512 * 1024;

impl Baseline {
    /// What leads back to the baseline. An error if anything else happened than that files were added. Blocks.
    pub(crate) fn diff(&self) -> io::Result<Undo> {
        if let Some(layer) = self.overlay.lost_layer() {
            return Err(io::Error::other(format!("its layer {} was deleted", layer.display())));
        }
        let mut diff =
            Diff { baseline: self, pending: Vec::new(), undo: Undo::default(), seen: 0, kept: 0, path_bytes: 0 };
        let layers: Vec<_> = self.overlay.lower.iter().map(PathBuf::as_path).collect();
        diff.compare(Path::new(""), &layers)?;
        while let Some(directory) = diff.pending.pop() {
            diff.look_into(&directory)?;
        }
        if diff.kept != self.entries.len() {
            return Err(io::Error::other("a file of the parent was removed"));
        }
        Ok(diff.undo)
    }
}

struct Diff<'a> {
    baseline: &'a Baseline,
    pending: Vec<Pending<'a>>,
    undo: Undo,
    /// Entries of the upper directory.
    seen: usize,
    /// Entries of the baseline that are still there.
    kept: usize,
    /// Of all paths in `undo`.
    path_bytes: usize,
}

/// A directory of the parent whose entries are not compared yet.
struct Pending<'a> {
    path: PathBuf,
    /// The lower layers that show through it. INVARIANT: in each of them `path` leads only through directories.
    layers: Vec<&'a Path>,
    before: Directory,
    touched: bool,
}

impl<'a> Diff<'a> {
    fn look_into(&mut self, directory: &Pending<'a>) -> io::Result<()> {
        let added = self.undo.added.len();
        for entry in fs::read_dir(self.baseline.overlay.upper.join(&directory.path))? {
            self.compare(&directory.path.join(entry?.file_name()), &directory.layers)?;
        }
        // A removal changes the time too.
        if directory.touched || self.undo.added.len() > added {
            let path = self.encode(&directory.path)?;
            self.undo.times.push((path, directory.before.modified));
        }
        Ok(())
    }

    /// Compares one entry of the upper directory. `layers` are those of its directory.
    fn compare(&mut self, path: &Path, layers: &[&'a Path]) -> io::Result<()> {
        self.count()?;
        let Baseline { overlay, entries } = self.baseline;
        let now = Entry::read(&overlay.upper.join(path), overlay.prefix)?;
        let noted = entries.get(path);
        self.kept += usize::from(noted.is_some());
        if noted == Some(&now) && !matches!(now, Entry::Directory(_)) {
            return Ok(());
        }
        let (of_image, layers) = look_up(path, layers, overlay.prefix)?;
        match (noted.cloned().or(of_image), now) {
            (None, Entry::File { .. }) => self.add(path),
            (None, Entry::Directory(_)) => {
                // What was moved into it is missing elsewhere, so only its size matters.
                walk(&overlay.upper.join(path), |_, _, _| self.count())?;
                self.add(path)
            }
            (Some(Entry::Directory(before)), Entry::Directory(now))
                if before.settings == now.settings && before.opaque == now.opaque =>
            {
                let layers = if now.opaque { Vec::new() } else { layers };
                let touched = before.modified != now.modified;
                self.pending.push(Pending { path: path.to_owned(), layers, before, touched });
                Ok(())
            }
            _ => Err(io::Error::other(format!("/{} was changed or removed", path.display()))),
        }
    }

    fn add(&mut self, path: &Path) -> io::Result<()> {
        let path = self.encode(path)?;
        self.undo.added.push(path);
        Ok(())
    }

    fn count(&mut self) -> io::Result<()> {
        self.seen += 1;
        if self.seen > ENTRIES_MAX {
            return Err(io::Error::other(format!("more than {ENTRIES_MAX} files were written")));
        }
        Ok(())
    }

    fn encode(&mut self, path: &Path) -> io::Result<Vec<u8>> {
        self.path_bytes += path.as_os_str().len();
        if self.path_bytes > PATH_BYTES_MAX {
            return Err(io::Error::other("the paths of the added files are too long"));
        }
        Ok(path.as_os_str().as_bytes().to_vec())
    }
}

/// What the image has at a path, by the overlay's rules. For a directory also the layers that are merged in it.
fn look_up<'a>(path: &Path, layers: &[&'a Path], prefix: &str) -> io::Result<(Option<Entry>, Vec<&'a Path>)> {
    if path.as_os_str().is_empty() {
        return Ok((None, layers.to_vec())); // the root merges all layers, and every baseline has it
    }
    let (mut topmost, mut merged) = (None, Vec::new());
    for layer in layers {
        match Entry::read(&layer.join(path), prefix) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
            Ok(Entry::Whiteout) => break,
            Ok(file @ Entry::File { .. }) => return Ok((topmost.or(Some(file)), merged)),
            Ok(Entry::Directory(directory)) => {
                let opaque = directory.opaque;
                // Its copy in the upper directory is not opaque.
                topmost.get_or_insert(Entry::Directory(Directory { opaque: false, ..directory }));
                merged.push(*layer);
                if opaque {
                    break;
                }
            }
        }
    }
    Ok((topmost, merged))
}
