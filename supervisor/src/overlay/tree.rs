//! Reads a layer's directory depth first and in the order of its names, so that equal files give equal archives.
//!
//! The files come from an untrusted step, and a sandbox may even be changing them. So no path is followed through a
//! link, and a file is opened only by the descriptor that has shown it to be a directory or a regular file.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::readlinkat;

use super::pin;
use crate::attributes::Attributes;
use crate::wire::Contents;

/// The kernel's limit for the list of a file's attribute names, and for each value.
const ATTRIBUTE_BYTES_MAX: usize = 64 * 1024;

/// With the value `y`, this attribute hides what lower layers have in a directory.
pub(super) const OPAQUE: &[u8] = b"trusted.overlay.opaque";

/// Marks a renamed directory, whose files are under another path in the layers below.
pub(super) const REDIRECT: &[u8] = b"trusted.overlay.redirect";

/// With these attributes, a file's content is somewhere in a lower layer.
const INDIRECT: [&[u8]; 2] = [REDIRECT, b"trusted.overlay.metacopy"];

pub(super) struct LayerFile {
    /// The path within the layer.
    pub(super) path: PathBuf,
    pub(super) about: Metadata,
    /// Only the attributes that [travel](travels).
    pub(super) attributes: Attributes,
    pub(super) content: Content,
}

pub(super) enum Content {
    /// The file is a hard link to the one with this earlier path.
    SameAs(PathBuf),
    Data(File),
    /// Where a symbolic link leads.
    Target(PathBuf),
    None,
}

impl LayerFile {
    /// Whether this marks a file of a lower layer as deleted.
    pub(super) fn is_whiteout(&self) -> bool {
        self.about.file_type().is_char_device() && self.about.rdev() == 0
    }
}

/// An archive that is being written.
pub(super) trait Archive {
    /// Gets each file, and each directory before its files.
    fn add(&mut self, file: &LayerFile) -> io::Result<()>;

    /// Gets each directory after its files.
    fn leave(&mut self, directory: &LayerFile) -> io::Result<()>;
}

/// An overlay that has a layer on top. A directory that the layer has renamed is read there, and passed on as one that
/// hides the layers below.
pub(super) struct Merged {
    pub(super) root: File,
    /// By directory, the further entries of lower layers that are passed on as if the layer had them.
    pub(super) lifted: HashMap<PathBuf, HashSet<OsString>>,
}

/// Where a file is read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Layer,
    /// In the overlay, with all that is below it.
    Renamed,
    /// In the overlay, with only the [lifted](Merged::lifted) entries below it.
    Lifted,
}

enum Todo {
    /// A path within the layer.
    Add(PathBuf, Source),
    Leave(Box<LayerFile>),
}

/// Passes everything in a layer to `archive`, except for sockets. Without `merged`, a renamed directory is an error.
pub(super) fn read(layer: &Path, merged: Option<&Merged>, archive: &mut impl Archive) -> io::Result<()> {
    let (todo, linked, buffer) = (Vec::new(), HashMap::new(), vec![0; ATTRIBUTE_BYTES_MAX]);
    let mut tree = Tree { layer: File::open(layer)?, merged, todo, linked, buffer };
    tree.enter(Path::new(""), Source::Layer)?;
    while let Some(next) = tree.todo.pop() {
        match next {
            Todo::Leave(directory) => archive.leave(&directory)?,
            Todo::Add(path, source) => {
                let (file, source) = tree.describe(&path, source)?;
                if !file.about.file_type().is_socket() {
                    archive.add(&file)?;
                }
                if file.about.is_dir() {
                    tree.todo.push(Todo::Leave(Box::new(file)));
                    tree.enter(&path, source)?;
                }
            }
        }
    }
    Ok(())
}

struct Tree<'a> {
    layer: File,
    merged: Option<&'a Merged>,
    /// A stack, because a step chooses the depth of the tree.
    todo: Vec<Todo>,
    /// The first path of each inode that has several.
    linked: HashMap<u64, PathBuf>,
    buffer: Vec<u8>,
}

impl Tree<'_> {
    fn find(&self, path: &Path, source: Source) -> io::Result<(File, PathBuf)> {
        pin(self.merged.filter(|_| source != Source::Layer).map_or(&self.layer, |merged| &merged.root), path)
    }

    fn enter(&mut self, directory: &Path, source: Source) -> io::Result<()> {
        let lifted = self.merged.and_then(|merged| merged.lifted.get(directory)).into_iter().flatten();
        let mut names: BTreeMap<_, _> = lifted.map(|name| (name.clone(), Source::Lifted)).collect();
        if source != Source::Lifted {
            let (_handle, pinned) = self.find(directory, source)?;
            for entry in fs::read_dir(pinned)? {
                names.insert(entry?.file_name(), source);
            }
        }
        self.todo.extend(names.into_iter().rev().map(|(name, source)| Todo::Add(directory.join(name), source)));
        Ok(())
    }

    /// Also returns where the files below it are read.
    fn describe(&mut self, path: &Path, mut source: Source) -> io::Result<(LayerFile, Source)> {
        let (handle, pinned) = self.find(path, source)?;
        let about = handle.metadata()?;
        let mut attributes = self.attributes(&pinned)?;
        if self.merged.is_some() && about.is_dir() && attributes.remove(REDIRECT).is_some() {
            attributes.insert(OPAQUE.to_vec(), b"y".to_vec());
            source = Source::Renamed;
        }
        let name = path.file_name().unwrap_or_default();
        if Contents::is_reserved(name.as_bytes()) || INDIRECT.iter().any(|name| attributes.contains_key(*name)) {
            return Err(io::Error::other(format!("/{} cannot be copied out of its layer", path.display())));
        }
        attributes.retain(|name, _| travels(name));
        let content = if let Some(first) = self.earlier_link(path, &about) {
            Content::SameAs(first)
        } else if about.is_file() {
            Content::Data(File::open(pinned)?)
        } else if about.is_symlink() {
            Content::Target(OsString::from_vec(readlinkat(handle, "", Vec::new())?.into_bytes()).into())
        } else {
            Content::None
        };
        Ok((LayerFile { path: path.to_owned(), about, attributes, content }, source))
    }

    fn earlier_link(&mut self, path: &Path, about: &Metadata) -> Option<PathBuf> {
        if about.is_dir() || about.nlink() == 1 {
            return None;
        }
        match self.linked.entry(about.ino()) {
            Entry::Occupied(first) => Some(first.get().clone()),
            Entry::Vacant(first) => {
                first.insert(path.to_owned());
                None
            }
        }
    }

    fn attributes(&mut self, path: &Path) -> io::Result<Attributes> {
        let length = rustix::fs::listxattr(path, &mut self.buffer[..])?;
        let names = self.buffer[..length].to_vec();
        let mut attributes = Attributes::new();
        for name in names.split(|byte| *byte == 0).filter(|name| !name.is_empty()) {
            let length = rustix::fs::getxattr(path, name, &mut self.buffer[..])?;
            attributes.insert(name.to_vec(), self.buffer[..length].to_vec());
        }
        Ok(attributes)
    }
}

/// Whether an attribute belongs to a layer's files. The host's own attributes do not, and a rootless Engine would obey
/// `user.overlay.`.
pub(super) fn travels(name: &[u8]) -> bool {
    let of_steps: [&[u8]; 3] = [b"user.", b"system.posix_acl_", b"security.capability"];
    name == OPAQUE || of_steps.iter().any(|start| name.starts_with(start)) && !name.starts_with(b"user.overlay.")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replaces the directory `d` by a link to `outside`, as soon as it gets the file `after`.
    struct Swapping<'a> {
        top: &'a Path,
        after: &'a str,
    }

    impl Archive for Swapping<'_> {
        fn add(&mut self, file: &LayerFile) -> io::Result<()> {
            assert!(file.about.is_dir() || file.about.len() == 0, "a file from outside");
            if file.path == Path::new(self.after) {
                fs::rename(self.top.join("layer/d"), self.top.join("moved"))?;
                std::os::unix::fs::symlink(self.top.join("outside"), self.top.join("layer/d"))?;
            }
            Ok(())
        }

        fn leave(&mut self, _: &LayerFile) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_directory_that_becomes_a_link_meanwhile_is_not_followed() {
        for after in ["d", "d/a"] {
            let top = tempfile::tempdir().unwrap();
            for (directory, text) in [("layer/d", ""), ("outside", "secret")] {
                fs::create_dir_all(top.path().join(directory)).unwrap();
                for name in ["a", "b"] {
                    fs::write(top.path().join(directory).join(name), text).unwrap();
                }
            }
            assert!(read(&top.path().join("layer"), None, &mut Swapping { top: top.path(), after }).is_err());
            assert!(top.path().join("moved").exists());
        }
    }
}
