//! A *dump* is a layer's directory as it moves between workers. Unlike an OCI tar it keeps holes, and has the overlay's
//! own marks for deletions. It has names instead of paths, so [restoring](super::restore) it cannot leave a directory.
//!
//! A dump is a series of [`Item`]s, each a line of JSON. Dumps are stored, so a change needs a new media type.

use std::fs::File;
use std::io::{self, Read as _, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::tree::{self, Archive, Content, LayerFile, Merged, OPAQUE};

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Item {
    /// Creates something in the directory that is open. All but a hard link stay open until their `Close`.
    Create(Vec<u8>, Kind),
    /// A part of the open file. Its bytes follow the line.
    Data {
        offset: u64,
        length: u64,
    },
    Close(Properties),
    End,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    Directory,
    File {
        size: u64,
    },
    Symlink(Vec<u8>),
    /// A pipe, a device or a whiteout.
    Node {
        mode: u32,
        device: u64,
    },
    /// Has the path of an earlier item that [`is_linked`](Properties::is_linked).
    HardLink(Vec<u8>),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Properties {
    pub(super) mode: u32,
    pub(super) uid: u32,
    pub(super) gid: u32,
    /// Seconds and nanoseconds.
    pub(super) mtime: (i64, i64),
    pub(super) attributes: Vec<(Vec<u8>, Vec<u8>)>,
    /// Whether hard links to this file may follow.
    pub(super) is_linked: bool,
}

pub(super) fn dump(layer: &Path, out: impl Write) -> io::Result<()> {
    Dump { out, is_exact: true }.write_layer(layer, None)
}

pub(super) struct Dump<W> {
    pub(super) out: W,
    /// Otherwise it keeps only what `docker commit` keeps: no holes, no fractions of seconds, and of a file's attributes
    /// only its capabilities.
    pub(super) is_exact: bool,
}

impl<W: Write> Archive for Dump<W> {
    fn add(&mut self, file: &LayerFile) -> io::Result<()> {
        let LayerFile { path, about, content, .. } = file;
        let bytes = |path: &Path| path.as_os_str().as_bytes().to_vec();
        let create = |kind| Item::Create(path.file_name().unwrap_or_default().as_bytes().to_vec(), kind);
        if let Content::SameAs(first) = content {
            return self.write(&create(Kind::HardLink(bytes(first))));
        } else if about.is_dir() {
            return self.write(&create(Kind::Directory));
        } else if let Content::Data(data) = content {
            self.write(&create(Kind::File { size: about.len() }))?;
            self.write_data(data, about.len())?;
        } else if let Content::Target(target) = content {
            self.write(&create(Kind::Symlink(bytes(target))))?;
        } else {
            self.write(&create(Kind::Node { mode: about.mode(), device: about.rdev() }))?;
        }
        self.leave(file)
    }

    fn leave(&mut self, LayerFile { about, attributes, .. }: &LayerFile) -> io::Result<()> {
        let is_kept = |name: &[u8]| self.is_exact || name == OPAQUE || name == b"security.capability";
        let attributes = attributes.clone().into_iter().filter(|(name, _)| is_kept(name)).collect();
        self.write(&Item::Close(Properties {
            mode: about.mode() & 0o7777,
            uid: about.uid(),
            gid: about.gid(),
            mtime: (about.mtime(), if self.is_exact { about.mtime_nsec() } else { 0 }),
            attributes,
            is_linked: !about.is_dir() && about.nlink() > 1,
        }))
    }
}

impl<W: Write> Dump<W> {
    /// The arguments are those of [`tree::read`].
    pub(super) fn write_layer(mut self, layer: &Path, merged: Option<&Merged>) -> io::Result<()> {
        tree::read(layer, merged, &mut self)?;
        self.write(&Item::End)?;
        self.out.flush()
    }

    fn write(&mut self, item: &Item) -> io::Result<()> {
        serde_json::to_writer(&mut self.out, item)?;
        self.out.write_all(b"\n")
    }

    /// Writes the parts of a file that are not holes, or all of it.
    fn write_data(&mut self, file: &File, size: u64) -> io::Result<()> {
        let mut end = 0;
        while end < size {
            let offset = match seek(file, SeekFrom::Data(end)) {
                _ if !self.is_exact => 0,
                Err(Errno::NXIO) => break, // the file ends with a hole
                offset => offset?,
            };
            end = if self.is_exact { seek(file, SeekFrom::Hole(offset))? } else { size };
            seek(file, SeekFrom::Start(offset))?;
            let length = end - offset;
            self.write(&Item::Data { offset, length })?;
            if io::copy(&mut file.take(length), &mut self.out)? != length {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(())
    }
}
