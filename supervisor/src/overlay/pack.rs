//! Writes a layer's directory as the tar of an ordinary OCI layer. Equal files give equal bytes.
//!
//! The files come from an untrusted step, but no process can change them any more. Only what `lstat` has shown to be a
//! directory or a regular file is opened.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, Read as _, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use tar::{Builder, EntryType, Header};

use crate::attributes::Attributes;
use crate::wire::Contents;

/// The kernel's limit for the list of a file's attribute names, and for each value.
const ATTRIBUTE_BYTES_MAX: usize = 64 * 1024;

const OPAQUE: &[u8] = b"trusted.overlay.opaque";
const DEFAULT_ACL: &[u8] = b"system.posix_acl_default";

/// With these attributes, a file's content is somewhere in a lower layer.
const INDIRECT: [&[u8]; 2] = [b"trusted.overlay.redirect", b"trusted.overlay.metacopy"];

pub(super) fn pack(layer: &Path, out: impl Write) -> io::Result<()> {
    let buffer = vec![0; ATTRIBUTE_BYTES_MAX];
    let mut packer = Packer { layer, tar: Builder::new(out), todo: Vec::new(), linked: HashMap::new(), buffer };
    packer.enter(Path::new(""))?;
    while let Some(next) = packer.todo.pop() {
        match next {
            Todo::Visit(path) => packer.visit(path)?,
            Todo::Write(file) => packer.write(&file)?,
        }
    }
    packer.tar.into_inner()?.flush()
}

struct Packer<'a, W: Write> {
    layer: &'a Path,
    tar: Builder<W>,
    /// A stack, because a step chooses the depth of the tree.
    todo: Vec<Todo>,
    /// The first path of each inode that has several.
    linked: HashMap<u64, PathBuf>,
    buffer: Vec<u8>,
}

enum Todo {
    Visit(PathBuf),
    Write(Box<LayerFile>),
}

struct LayerFile {
    path: PathBuf,
    about: Metadata,
    attributes: Attributes,
}

impl<W: Write> Packer<'_, W> {
    fn enter(&mut self, directory: &Path) -> io::Result<()> {
        let names = fs::read_dir(self.layer.join(directory))?.map(|entry| Ok(entry?.file_name()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        names.sort_unstable();
        self.todo.extend(names.into_iter().rev().map(|name| Todo::Visit(directory.join(name))));
        Ok(())
    }

    fn visit(&mut self, path: PathBuf) -> io::Result<()> {
        let on_host = self.layer.join(&path);
        let about = fs::symlink_metadata(&on_host)?;
        let name = path.file_name().unwrap_or_default();
        if about.file_type().is_char_device() && about.rdev() == 0 {
            return self.write_whiteout(&path.with_file_name(OsString::from_iter([".wh.".as_ref(), name])));
        }
        let attributes = self.attributes(&on_host)?;
        if Contents::is_reserved(name.as_bytes()) || INDIRECT.iter().any(|name| attributes.contains_key(*name)) {
            return Err(io::Error::other(format!("a layer's tar cannot hold /{}", path.display())));
        }
        if !about.is_dir() {
            return self.write(&LayerFile { path, about, attributes });
        }
        let is_opaque = attributes.get(OPAQUE).is_some_and(|value| value == b"y");
        let directory = LayerFile { path: path.clone(), about, attributes };
        if directory.attributes.contains_key(DEFAULT_ACL) {
            // Write the directory after its files, or they would inherit its ACL when they are unpacked.
            self.todo.push(Todo::Write(Box::new(directory)));
        } else {
            self.write(&directory)?;
        }
        if is_opaque {
            self.write_whiteout(&path.join(".wh..wh..opq"))?;
        }
        self.enter(&path)
    }

    fn write_whiteout(&mut self, path: &Path) -> io::Result<()> {
        TarEntry::new(path, EntryType::Regular).append(&mut self.tar, io::empty())
    }

    fn write(&mut self, LayerFile { path, about, attributes }: &LayerFile) -> io::Result<()> {
        let Some(kind) = entry_type(about) else { return Ok(()) };
        let mut entry = TarEntry::new(path, kind);
        entry.describe(about, attributes)?;
        if let Some(first) = self.earlier_link(path, about) {
            entry.header.set_entry_type(EntryType::Link);
            entry.link_to(&first);
        } else if about.is_symlink() {
            entry.link_to(&fs::read_link(self.layer.join(path))?);
        } else if about.is_file() {
            entry.header.set_size(about.len());
            let mut content = File::open(self.layer.join(path))?.take(about.len());
            entry.append(&mut self.tar, &mut content)?;
            return if content.limit() == 0 { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) };
        }
        entry.append(&mut self.tar, io::empty())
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

/// `None` for a socket, which a tar cannot hold.
fn entry_type(about: &Metadata) -> Option<EntryType> {
    match about.mode() & libc::S_IFMT {
        libc::S_IFREG => Some(EntryType::Regular),
        libc::S_IFDIR => Some(EntryType::Directory),
        libc::S_IFLNK => Some(EntryType::Symlink),
        libc::S_IFIFO => Some(EntryType::Fifo),
        libc::S_IFCHR => Some(EntryType::Char),
        libc::S_IFBLK => Some(EntryType::Block),
        _ => None,
    }
}

/// A tar header, and the PAX records for what does not fit into it.
struct TarEntry {
    header: Header,
    records: Vec<(String, Vec<u8>)>,
}

impl TarEntry {
    fn new(path: &Path, kind: EntryType) -> Self {
        let mut header = Header::new_ustar();
        header.set_entry_type(kind);
        header.set_size(0);
        header.set_mode(0);
        header.set_uid(0);
        header.set_gid(0);
        let records = Vec::from_iter(fill(&mut header.as_old_mut().name, "path", path));
        Self { header, records }
    }

    fn link_to(&mut self, target: &Path) {
        self.records.extend(fill(&mut self.header.as_old_mut().linkname, "linkpath", target));
    }

    fn describe(&mut self, about: &Metadata, attributes: &Attributes) -> io::Result<()> {
        self.header.set_mode(about.mode() & 0o7777);
        self.header.set_uid(about.uid().into());
        self.header.set_gid(about.gid().into());
        self.header.set_device_major(rustix::fs::major(about.rdev()))?;
        self.header.set_device_minor(rustix::fs::minor(about.rdev()))?;
        // The Engine sets no time before 1970.
        if let Ok(seconds) = u64::try_from(about.mtime()) {
            self.header.set_mtime(seconds);
            if about.mtime_nsec() != 0 {
                self.records.push(("mtime".to_owned(), format!("{seconds}.{:09}", about.mtime_nsec()).into()));
            }
        }
        for (name, value) in attributes {
            if let Some(name) = str::from_utf8(name).ok().filter(|name| travels(name)) {
                self.records.push((format!("SCHILY.xattr.{name}"), value.clone()));
            }
        }
        Ok(())
    }

    fn append(mut self, tar: &mut Builder<impl Write>, content: impl io::Read) -> io::Result<()> {
        tar.append_pax_extensions(self.records.iter().map(|(key, value)| (key.as_str(), value.as_slice())))?;
        self.header.set_cksum();
        tar.append(&self.header, content)
    }
}

/// Copies a path into a header's field byte for byte. Returns a PAX record if it is too long.
fn fill(field: &mut [u8], key: &str, path: &Path) -> Option<(String, Vec<u8>)> {
    let bytes = path.as_os_str().as_bytes();
    let fits = bytes.len().min(field.len());
    field[..fits].copy_from_slice(&bytes[..fits]);
    (fits < bytes.len()).then(|| (key.to_owned(), bytes.to_vec()))
}

/// Whether an attribute belongs into the tar. The host's own attributes do not, a rootless Engine would obey
/// `user.overlay.`, and the key of a PAX record ends at `=`.
fn travels(name: &str) -> bool {
    let is_steps = ["user.", "system.posix_acl_", "security.capability"].iter().any(|start| name.starts_with(start));
    is_steps && !name.starts_with("user.overlay.") && !name.contains('=')
}
