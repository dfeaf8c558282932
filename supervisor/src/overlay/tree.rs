//! Reads a layer's directory depth first and in the order of its names, so that equal files give equal archives.
//!
//! The files come from an untrusted step, but no process can change them any more. Only what `lstat` has shown to be a
//! directory or a regular file may be opened.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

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
    pub(super) on_host: PathBuf,
    pub(super) about: Metadata,
    /// Only the attributes that [travel](travels).
    pub(super) attributes: Attributes,
    /// The first path of the same inode, unless that is this one.
    pub(super) link_to: Option<PathBuf>,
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

enum Todo {
    /// A path within the layer, and where that is on the host.
    Add(PathBuf, PathBuf),
    Leave(Box<LayerFile>),
}

/// Passes everything in a layer to `archive`, except for sockets. `merged` is an overlay that has this layer on top. A
/// renamed directory is read there, and passed on as one that hides the layers below.
pub(super) fn read(layer: &Path, merged: Option<&Path>, archive: &mut impl Archive) -> io::Result<()> {
    let mut tree = Tree { merged, todo: Vec::new(), linked: HashMap::new(), buffer: vec![0; ATTRIBUTE_BYTES_MAX] };
    tree.enter(Path::new(""), layer)?;
    while let Some(next) = tree.todo.pop() {
        match next {
            Todo::Leave(directory) => archive.leave(&directory)?,
            Todo::Add(path, on_host) => {
                let file = tree.describe(&path, on_host)?;
                if !file.about.file_type().is_socket() {
                    archive.add(&file)?;
                }
                if file.about.is_dir() {
                    let on_host = file.on_host.clone();
                    tree.todo.push(Todo::Leave(Box::new(file)));
                    tree.enter(&path, &on_host)?;
                }
            }
        }
    }
    Ok(())
}

struct Tree<'a> {
    merged: Option<&'a Path>,
    /// A stack, because a step chooses the depth of the tree.
    todo: Vec<Todo>,
    /// The first path of each inode that has several.
    linked: HashMap<u64, PathBuf>,
    buffer: Vec<u8>,
}

impl Tree<'_> {
    fn enter(&mut self, directory: &Path, on_host: &Path) -> io::Result<()> {
        let names = fs::read_dir(on_host)?.map(|entry| Ok(entry?.file_name()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        names.sort_unstable();
        self.todo.extend(names.into_iter().rev().map(|name| Todo::Add(directory.join(&name), on_host.join(name))));
        Ok(())
    }

    fn describe(&mut self, path: &Path, mut on_host: PathBuf) -> io::Result<LayerFile> {
        let about = fs::symlink_metadata(&on_host)?;
        let mut attributes = self.attributes(&on_host)?;
        if let Some(merged) = self.merged.filter(|_| about.is_dir() && attributes.contains_key(REDIRECT)) {
            attributes.remove(REDIRECT);
            attributes.insert(OPAQUE.to_vec(), b"y".to_vec());
            on_host = merged.join(path);
        }
        let name = path.file_name().unwrap_or_default();
        if Contents::is_reserved(name.as_bytes()) || INDIRECT.iter().any(|name| attributes.contains_key(*name)) {
            return Err(io::Error::other(format!("/{} cannot be copied out of its layer", path.display())));
        }
        attributes.retain(|name, _| travels(name));
        let link_to = self.earlier_link(path, &about);
        Ok(LayerFile { path: path.to_owned(), on_host, about, attributes, link_to })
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
        let length = rustix::fs::llistxattr(path, &mut self.buffer[..])?;
        let names = self.buffer[..length].to_vec();
        let mut attributes = Attributes::new();
        for name in names.split(|byte| *byte == 0).filter(|name| !name.is_empty()) {
            let length = rustix::fs::lgetxattr(path, name, &mut self.buffer[..])?;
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
