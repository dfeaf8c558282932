//! A tar file that is hashed while it is written. The same entries always give the same bytes: owners are 0:0, times
//! are whole seconds.

use std::fs::{File, Metadata};
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use longshore_protocol::BlobHash;
use tar::{Builder, EntryType, Header};

pub(super) const TAR_HEADER_BYTES: u64 = 512;

/// The size of the read and write buffers. A large buffer keeps the number of system calls low.
pub(super) const BUFFER_BYTES: usize = 256 * 1024;

pub(super) struct TarFile {
    tar: Builder<BufWriter<HashedFile>>,
}

/// Why a file was not added.
#[derive(Debug)]
pub(super) enum FileError {
    /// The file is shorter than its metadata says. The tar is unchanged.
    Shrunk,
    Read(io::Error),
    Write(io::Error),
}

impl TarFile {
    /// Creates an empty tar in `dir`. The file is anonymous, so nothing is left if this process is killed.
    pub(super) fn new(dir: &Path) -> io::Result<Self> {
        let file = HashedFile { file: tempfile::tempfile_in(dir)?, hasher: blake3::Hasher::new() };
        Ok(Self { tar: Builder::new(BufWriter::with_capacity(BUFFER_BYTES, file)) })
    }

    pub(super) fn add_dir(&mut self, name: &Path, metadata: &Metadata) -> io::Result<()> {
        self.tar.append_data(&mut header(metadata, EntryType::Directory), name, io::empty())
    }

    pub(super) fn add_link(&mut self, name: &Path, metadata: &Metadata, target: &Path) -> io::Result<()> {
        self.tar.append_link(&mut header(metadata, EntryType::Symlink), name, target)
    }

    /// Adds a file of exactly `size` bytes: `head`, then as much of `rest` as is needed.
    pub(super) fn add_file(
        &mut self,
        name: &Path,
        metadata: &Metadata,
        size: u64,
        head: &[u8],
        rest: impl Read,
    ) -> Result<(), FileError> {
        let mut header = header(metadata, EntryType::Regular);
        header.set_size(size);
        // Only `rest` can turn out too short, so a rollback mark is needed only if `rest` is read.
        let mark = if size > head.len() as u64 { Some(self.mark().map_err(FileError::Write)?) } else { None };
        let mut content = Exactly { reader: head.chain(rest), left: size, stopped: None };
        let Err(error) = self.tar.append_data(&mut header, name, &mut content) else { return Ok(()) };
        match (content.stopped, mark) {
            (Some(Stopped::TooShort), Some(mark)) => {
                self.rewind(mark).map_err(FileError::Write)?;
                Err(FileError::Shrunk)
            }
            (Some(Stopped::Failed(error)), _) => Err(FileError::Read(error)),
            _ => Err(FileError::Write(error)),
        }
    }

    /// Adds a file to the tar whose content comes from memory instead of from disk.
    pub(super) fn add_text(&mut self, name: &Path, text: &[u8]) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        header.set_size(text.len() as u64);
        self.tar.append_data(&mut header, name, text)
    }

    /// The file, positioned at its start, with its hash and its size.
    pub(super) fn finish(self) -> io::Result<(File, BlobHash, u64)> {
        let buffered = self.tar.into_inner()?;
        let HashedFile { mut file, hasher } = buffered.into_inner().map_err(io::IntoInnerError::into_error)?;
        file.seek(SeekFrom::Start(0))?;
        Ok((file, BlobHash::finish(&hasher), hasher.count()))
    }

    /// The hasher's state, which marks a position in the tar to which it can be cut back.
    fn mark(&mut self) -> io::Result<blake3::Hasher> {
        let buffered = self.tar.get_mut();
        buffered.flush()?;
        Ok(buffered.get_ref().hasher.clone())
    }

    fn rewind(&mut self, mark: blake3::Hasher) -> io::Result<()> {
        let buffered = self.tar.get_mut();
        buffered.flush()?;
        let written = buffered.get_mut();
        written.file.set_len(mark.count())?;
        written.file.seek(SeekFrom::Start(mark.count()))?;
        written.hasher = mark;
        Ok(())
    }
}

fn header(metadata: &Metadata, kind: EntryType) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(metadata.mode() & 0o7777);
    header.set_uid(0);
    header.set_gid(0);
    // Use 0 for times before 1970, because the tar header cannot hold a negative time.
    header.set_mtime(u64::try_from(metadata.mtime()).unwrap_or(0));
    header.set_size(0);
    header
}

/// A reader that yields exactly the size that the entry's tar header has already declared, or fails.
struct Exactly<R> {
    reader: R,
    left: u64,
    stopped: Option<Stopped>,
}

/// Why a file yielded fewer bytes than its tar header declares. The reason is recorded separately, because the tar
/// library does not distinguish the reader's errors from its own.
#[derive(Debug)]
enum Stopped {
    TooShort,
    Failed(io::Error),
}

impl<R: Read> Read for Exactly<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = usize::try_from(self.left).unwrap_or(usize::MAX).min(buffer.len());
        if wanted == 0 {
            return Ok(0);
        }
        match self.reader.read(&mut buffer[..wanted]) {
            Ok(0) => {
                self.stopped = Some(Stopped::TooShort);
                Err(io::ErrorKind::UnexpectedEof.into())
            }
            Ok(read) => {
                self.left -= read as u64;
                Ok(read)
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Err(error),
            Err(error) => {
                let kind = error.kind();
                self.stopped = Some(Stopped::Failed(error));
                Err(kind.into())
            }
        }
    }
}

/// Hashes and counts what is written.
struct HashedFile {
    file: File,
    hasher: blake3::Hasher,
}

impl Write for HashedFile {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let written = self.file.write(data)?;
        self.hasher.update(&data[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_shrinks_leaves_no_trace_and_one_that_grows_is_cut() {
        let metadata = tempfile::tempfile().unwrap().metadata().unwrap();
        let pack = |with_shrinking: bool| {
            let mut tar = TarFile::new(&std::env::temp_dir()).unwrap();
            if with_shrinking {
                let shrunk = tar.add_file(Path::new("shrinks"), &metadata, 1_000_000, b"head", &b"rest"[..]);
                assert!(matches!(shrunk, Err(FileError::Shrunk)), "{shrunk:?}");
            }
            tar.add_file(Path::new("grows"), &metadata, 5, b"abc", &b"defgh"[..]).unwrap();
            tar.finish().unwrap()
        };
        let (file, hash, _) = pack(true);
        assert_eq!(hash, pack(false).1);
        let mut content = String::new();
        let mut archive = tar::Archive::new(file);
        archive.entries().unwrap().next().unwrap().unwrap().read_to_string(&mut content).unwrap();
        assert_eq!(content, "abcde");
    }
}
