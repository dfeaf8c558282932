//! Packs a step's output files, and sends them to the worker.
//!
//! The files use a separate connection. Writing to it may block, because no command runs meanwhile.

use std::fs::{self, File, Metadata};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use longshore_supervisor::extraction::{Extract, Extracted, FileInfo, PackError, Packer, Pattern};
use longshore_supervisor::injection::Kind;

/// The size of a chunk of the tar. It is large enough to make the worker's overhead per chunk negligible.
const CHUNK_BYTES: usize = 512 * 1024;

/// The directories that are skipped when an output pattern searches from `/`.
const NO_FILES: [&str; 3] = ["/dev", "/proc", "/sys"];

/// Packs the requested files and sends them to the worker. The tar is sent in chunks (`length u32 LE | bytes`),
/// followed by an empty chunk and an [`Extracted`] as JSON. After an error the worker sees the connection end early.
/// P17: a worker that reads nothing for `patience` is considered gone.
pub(crate) fn send(socket: &Path, key: &[u8], request: &Extract, patience: Duration) -> io::Result<()> {
    let mut worker = UnixStream::connect(socket)?;
    worker.set_write_timeout(Some(patience))?;
    worker.write_all(key)?;
    let mut chunks = BufWriter::with_capacity(CHUNK_BYTES, Chunks(&worker));
    let extracted = Packer::pack_all(&mut chunks, request, |packer, pattern| {
        pack(packer, pattern, &pattern.path_in(request.workdir.as_deref()))
    })?;
    chunks.flush()?;
    drop(chunks);
    worker.write_all(&[&0_u32.to_le_bytes()[..], &serde_json::to_vec(&extracted)?].concat())
}

/// Packs the files under `base` that the pattern selects, sorted by name. Symbolic links are followed only to reach
/// `base`.
fn pack(packer: &mut Packer<impl Write>, pattern: &Pattern, base: &Path) -> Result<(), PackError> {
    // Use an explicit stack, because recursing into deep directories could overflow the call stack.
    let mut ahead = vec![base.to_owned()];
    while let Some(path) = ahead.pop() {
        let below = path.strip_prefix(base).unwrap_or(&path);
        let unreadable = |error| PackError::Refused(Extracted::Unreadable(format!("{}: {error}", path.display())));
        let metadata = match if path == base { fs::metadata(&path) } else { fs::symlink_metadata(&path) } {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => continue,
            found => found.map_err(unreadable)?,
        };
        if pattern.selects(below)
            && let Some((kind, mut file)) = open(&path, &metadata).map_err(unreadable)?
        {
            let info = FileInfo {
                mode: metadata.mode(),
                size: metadata.len(),
                mtime: metadata.mtime().try_into().unwrap_or(0),
                mtime_nanos: metadata.mtime_nsec().try_into().unwrap_or(0),
                uid: metadata.uid().into(),
                gid: metadata.gid().into(),
            };
            let content: &mut dyn Read = if let Some(file) = &mut file { file } else { &mut io::empty() };
            packer.add(&pattern.base().join(below), &kind, info, content)?;
        }
        if metadata.is_dir() && pattern.enters(below) {
            let entries = fs::read_dir(&path).map_err(unreadable)?.map(|entry| Ok(entry?.path()));
            let mut entries = entries.collect::<io::Result<Vec<_>>>().map_err(unreadable)?;
            entries.retain(|entry| !NO_FILES.iter().any(|other| entry == Path::new(other)));
            entries.sort_unstable();
            ahead.extend(entries.into_iter().rev());
        }
    }
    Ok(())
}

/// Returns an entry's kind, and opens the entry if it is a regular file. Returns `None` for sockets, pipes and devices.
fn open(path: &Path, metadata: &Metadata) -> io::Result<Option<(Kind, Option<File>)>> {
    Ok(match metadata.file_type() {
        kind if kind.is_file() => Some((Kind::File, Some(File::open(path)?))),
        kind if kind.is_dir() => Some((Kind::Directory, None)),
        kind if kind.is_symlink() => Some((Kind::Symlink(fs::read_link(path)?), None)),
        _ => None,
    })
}

/// Writes each piece with a length prefix.
struct Chunks<'a>(&'a UnixStream);

impl Write for Chunks<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bytes = &bytes[..bytes.len().min(CHUNK_BYTES)];
        if !bytes.is_empty() {
            self.0.write_all(&u32::try_from(bytes.len()).map_err(io::Error::other)?.to_le_bytes())?;
            self.0.write_all(bytes)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
