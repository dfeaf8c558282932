//! Writes the tar of a step's outputs.

use std::collections::HashSet;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use tar::{Builder, EntryType, Header};

use super::{Extract, Extracted};
use crate::injection::Kind;

/// The size of a tar block. Each header takes one block.
const BLOCK: u64 = 512;

/// Why packing ends early.
#[derive(Debug)]
pub enum PackError {
    /// An outcome that must be reported to the step's author. It is never [`Extracted::Packed`].
    Refused(Extracted),
    /// Reading or writing failed.
    Io(io::Error),
}

impl From<io::Error> for PackError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// The metadata of a file in the container.
#[derive(Clone, Copy, Debug, Default)]
pub struct FileInfo {
    /// The file mode. Only the permission bits are packed.
    pub mode: u32,
    /// The size of a regular file, in bytes.
    pub size: u64,
    /// The modification time, in seconds since the Unix epoch.
    pub mtime: u64,
    /// The nanoseconds of the modification time. A tar's header has no field for them, so they are stored in the
    /// header's access time field.
    pub mtime_nanos: u64,
    /// The owner.
    pub uid: u64,
    /// The group.
    pub gid: u64,
}

/// Writes the tar of output files. Times and owners are omitted unless requested, so that identical files give an
/// identical tar.
pub struct Packer<W: Write> {
    tar: Builder<W>,
    bytes_left: u64,
    with_metadata: bool,
    /// The names packed so far, to avoid duplicates when patterns overlap. Names that match the last pattern are not
    /// added, because no later pattern could match them again.
    seen: HashSet<PathBuf>,
    is_last: bool,
    files: u64,
    missing: Vec<String>,
    /// Whether the current pattern has matched.
    matched: bool,
}

impl<W: Write> Packer<W> {
    /// Packs the files of each pattern with `pack`, and ends the tar.
    pub fn pack_all(
        out: W,
        request: &Extract,
        mut pack: impl FnMut(&mut Self, &super::Pattern) -> Result<(), PackError>,
    ) -> io::Result<Extracted> {
        let mut packer = Self {
            tar: Builder::new(out),
            bytes_left: request.bytes_max,
            with_metadata: request.with_metadata,
            seen: HashSet::new(),
            is_last: false,
            files: 0,
            missing: Vec::new(),
            matched: false,
        };
        let patterns = &request.patterns;
        for (n, text) in patterns.iter().enumerate() {
            packer.matched = false;
            packer.is_last = n + 1 == patterns.len();
            match pack(&mut packer, &super::Pattern::parse(text).map_err(io::Error::other)?) {
                Ok(()) => packer.missing.extend((!packer.matched).then(|| text.clone())),
                Err(PackError::Refused(refused)) => return Ok(refused),
                Err(PackError::Io(error)) => return Err(error),
            }
        }
        packer.tar.into_inner()?.flush()?;
        Ok(Extracted::Packed { files: packer.files, missing: packer.missing })
    }

    /// Adds an entry that the current pattern has matched to the tar. For a regular file, `content` supplies its
    /// `info.size` bytes.
    pub fn add(&mut self, name: &Path, kind: &Kind, info: FileInfo, content: impl Read) -> Result<(), PackError> {
        let name: PathBuf = name.components().collect();
        let (entry_type, link) = match kind {
            Kind::File => (EntryType::Regular, None),
            Kind::Directory => (EntryType::Directory, None),
            Kind::Symlink(to) => (EntryType::Symlink, Some(to)),
            Kind::HardLink(to) => (EntryType::Link, Some(to)),
            Kind::Fifo => return Ok(()),
        };
        self.matched = true;
        let is_new = if self.is_last { !self.seen.contains(&name) } else { self.seen.insert(name.clone()) };
        if !is_new || name.as_os_str().is_empty() {
            return Ok(());
        }
        let size = if *kind == Kind::File { info.size } else { 0 };
        let too_large = || PackError::Refused(Extracted::TooLarge(name.display().to_string()));
        self.bytes_left = self.bytes_left.checked_sub(size.next_multiple_of(BLOCK) + BLOCK).ok_or_else(too_large)?;
        self.files += u64::from(*kind != Kind::Directory);

        let mut header = Header::new_gnu();
        header.set_entry_type(entry_type);
        header.set_mode(info.mode & 0o777);
        header.set_size(size);
        let metadata = if self.with_metadata { info } else { FileInfo::default() };
        header.set_mtime(metadata.mtime);
        if let Some(gnu) = header.as_gnu_mut().filter(|_| self.with_metadata) {
            gnu.set_atime(metadata.mtime_nanos);
        }
        header.set_uid(metadata.uid);
        header.set_gid(metadata.gid);
        match link {
            Some(to) => self.tar.append_link(&mut header, &name, to)?,
            // Pad the content with zeros to the size in the header. A file in a shared cache may shrink meanwhile, and
            // the tar must stay readable.
            None => self.tar.append_data(&mut header, &name, content.chain(io::repeat(0)).take(size))?,
        }
        Ok(())
    }
}
