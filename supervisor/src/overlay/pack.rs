//! Writes a layer's directory as the tar of an ordinary OCI layer.

use std::ffi::OsString;
use std::fs::Metadata;
use std::io::{self, Read as _, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use tar::{Builder, EntryType, Header};

use super::tree::{self, Archive, Content, LayerFile, OPAQUE};
use crate::attributes::Attributes;

const ACCESS_ACL: &[u8] = b"system.posix_acl_access";
const DEFAULT_ACL: &[u8] = b"system.posix_acl_default";

/// An ACL without entries. Setting it removes the ACL that a file inherits from its directory when it is unpacked.
const NO_ACL: [u8; 4] = [2, 0, 0, 0];

pub(super) fn pack(layer: &Path, out: impl Write) -> io::Result<()> {
    let mut tar = Tar { builder: Builder::new(out), has_default_acl: Vec::new() };
    tree::read(layer, None, &mut tar)?;
    tar.builder.into_inner()?.flush()
}

struct Tar<W: Write> {
    builder: Builder<W>,
    /// Whether each ancestor directory of the next file has a default ACL, outermost first.
    has_default_acl: Vec<bool>,
}

impl<W: Write> Archive for Tar<W> {
    fn add(&mut self, file: &LayerFile) -> io::Result<()> {
        if file.is_whiteout() {
            let name = file.path.file_name().unwrap_or_default();
            return self.write_whiteout(&file.path.with_file_name(OsString::from_iter([".wh.".as_ref(), name])));
        }
        self.write(file)?;
        if file.about.is_dir() {
            self.has_default_acl.push(file.attributes.contains_key(DEFAULT_ACL));
        }
        if file.about.is_dir() && file.attributes.get(OPAQUE).is_some_and(|value| value == b"y") {
            self.write_whiteout(&file.path.join(".wh..wh..opq"))?;
        }
        Ok(())
    }

    fn leave(&mut self, _: &LayerFile) -> io::Result<()> {
        self.has_default_acl.pop();
        Ok(())
    }
}

impl<W: Write> Tar<W> {
    fn write_whiteout(&mut self, path: &Path) -> io::Result<()> {
        TarEntry::new(path, EntryType::Regular).append(&mut self.builder, io::empty())
    }

    fn write(&mut self, LayerFile { path, about, attributes, content }: &LayerFile) -> io::Result<()> {
        let Some(kind) = entry_type(about) else { return Ok(()) };
        let mut entry = TarEntry::new(path, kind);
        let mut attributes = attributes.clone();
        if self.has_default_acl.last() == Some(&true) && !about.is_symlink() {
            for inherited in [ACCESS_ACL].into_iter().chain(about.is_dir().then_some(DEFAULT_ACL)) {
                attributes.entry(inherited.to_vec()).or_insert_with(|| NO_ACL.to_vec());
            }
        }
        entry.describe(about, &attributes)?;
        if let Content::SameAs(first) = content {
            entry.header.set_entry_type(EntryType::Link);
            entry.link_to(first);
        } else if let Content::Target(target) = content {
            entry.link_to(target);
        } else if let Content::Data(file) = content {
            entry.header.set_size(about.len());
            let mut content = file.take(about.len());
            entry.append(&mut self.builder, &mut content)?;
            return if content.limit() == 0 { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) };
        }
        entry.append(&mut self.builder, io::empty())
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
            // The key of a PAX record ends at `=`.
            if let Some(name) = str::from_utf8(name).ok().filter(|it| name != OPAQUE && !it.contains('=')) {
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
