//! Writes files to a stream. For each file, the stream has a line with a `Result<Meta, Problem>`, and then the content
//! in pieces. A piece begins with its length as `u32 LE`, and an empty piece ends the file. A link's content is its
//! target.

use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read, Write};

use rustix::fs::{OFlags, readlinkat};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::meta::stat;
use super::tree::open;
use super::{FileKind, Meta, RelativePath, Tree, write_line};

/// Large enough that the system calls cost little.
const PIECE_BYTES: usize = 128 * 1024;

/// The files to read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    /// Their paths, in the order of the stream.
    pub paths: Vec<RelativePath>,
    /// A file that would take the total size beyond this is not read. A sparse file can be larger than any disk.
    pub bytes_max: u64,
}

/// Why one file was not copied or removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Problem {
    /// The file, or a directory above it, has changed since the scan.
    #[error("it has changed meanwhile")]
    Stale,
    /// The disk is full or broken, which says nothing about the file.
    #[error("{0}")]
    Disk(String),
    /// Any other reason.
    #[error("{0}")]
    Other(String),
}

impl Tree {
    /// Writes the wanted files to a stream. A file that changes meanwhile gets the metadata from before that change, so
    /// that the next scan reports it again.
    pub fn read(&self, wanted: &Wanted, to: &mut dyn Write) -> io::Result<()> {
        let mut room = wanted.bytes_max;
        let mut piece = vec![0; PIECE_BYTES];
        for path in &wanted.paths {
            let opened = self.open_content(path, room);
            write_line(to, &opened.as_ref().map(|(meta, _)| meta))?;
            if let Ok((meta, mut content)) = opened {
                room -= meta.bytes;
                while let length @ 1.. = content.read(&mut piece)? {
                    to.write_all(&u32::try_from(length).map_err(io::Error::other)?.to_le_bytes())?;
                    to.write_all(&piece[..length])?;
                }
            }
            to.write_all(&0_u32.to_le_bytes())?;
        }
        Ok(())
    }

    fn open_content(&self, path: &RelativePath, room: u64) -> Result<(Meta, Box<dyn Read>), Problem> {
        let at = self.locate(path)?;
        let meta = Meta::of(&stat(&at.parent, at.name)?);
        if meta.bytes > room {
            return Err(Problem::Other(format!("its {} bytes do not fit on the disk", meta.bytes)));
        }
        meta.changed.wait_until_past();
        let content: Box<dyn Read> = match meta.kind {
            FileKind::Directory => Box::new(io::empty()),
            FileKind::Link => Box::new(io::Cursor::new(readlinkat(&at.parent, at.name, Vec::new())?.into_bytes())),
            FileKind::File => {
                let file = File::from(open(&at.parent, at.name, OFlags::RDONLY)?);
                let opened = Meta::of(&stat(&file, b"")?);
                if (opened.kind, opened.inode) != (meta.kind, meta.inode) {
                    return Err(Problem::Stale);
                }
                Box::new(file.take(meta.bytes))
            }
            FileKind::Special | FileKind::Unreadable => return Err(Problem::Stale),
        };
        Ok((meta, content))
    }
}

/// Copies one file's content out of a stream. The outer error is the stream's. The inner one is that of `to`, and
/// leaves the stream at the next file.
pub fn read_content(from: &mut dyn BufRead, to: &mut dyn Write) -> io::Result<io::Result<()>> {
    let mut written = Ok(());
    let mut piece = Vec::new();
    loop {
        let mut length = [0; 4];
        from.read_exact(&mut length)?;
        match u32::from_le_bytes(length) as usize {
            0 => return Ok(written),
            length @ 1..=PIECE_BYTES => piece.resize(length, 0),
            _ => return Err(ErrorKind::InvalidData.into()),
        }
        from.read_exact(&mut piece)?;
        written = written.and_then(|()| to.write_all(&piece));
    }
}

impl From<io::Error> for Problem {
    fn from(error: io::Error) -> Self {
        match Errno::from_io_error(&error) {
            Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::EXIST) => Self::Stale,
            Some(Errno::NOSPC | Errno::DQUOT | Errno::IO) => Self::Disk(error.to_string()),
            _ => Self::Other(error.to_string()),
        }
    }
}

impl From<Errno> for Problem {
    fn from(error: Errno) -> Self {
        io::Error::from(error).into()
    }
}
