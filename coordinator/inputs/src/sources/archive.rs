//! Handles a project that was uploaded as a tar archive. The coordinator unpacks the archive, so that it can pack and
//! hash the sources exactly as the user's own machine would.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use flate2::bufread::MultiGzDecoder;
use longshore_pipeline::{Checkout, Git, Pipeline};
use longshore_protocol::BlobHash;
use tar::{Entry, EntryType};
use tempfile::TempDir;

use super::directory::{CommitLog, Directory, ENTRY_COST, Origin, Unfetched};
use super::error::SourceError;
use super::pipeline::Sources;
use super::{cache_files, walk};

/// The size limit for an entry's header, including long names, which are read into memory.
const HEADER_BYTES_MAX: u64 = 1 << 20;

/// The longest path that Linux accepts.
const NAME_BYTES_MAX: usize = 4096;

/// How many bytes may be read while packing a project, as a multiple of the project's size. A pipeline may need to read
/// every file several times: as a source, as part of a build context, and twice for each `cache.files`.
const READS_MAX: u64 = 16;

/// The minimum read budget, however small the project is.
const READ_BYTES_MIN: u64 = 1 << 30;

/// An unpacked archive. Dropping it removes the files.
#[derive(Debug)]
pub struct Archive {
    directory: Directory,
    /// The temporary directory with the unpacked files. `None` for a checkout, whose files are not deleted on drop.
    _files: Option<TempDir>,
}

/// Why an archive's sources could not be packed.
#[derive(Debug, thiserror::Error)]
pub enum NotPacked {
    /// The pipeline or its files are at fault. The message is for the submitter.
    #[error("{0}")]
    Pipeline(String),
    /// The coordinator's disk is at fault.
    #[error("the coordinator cannot write the sources to its disk: {0}")]
    Disk(io::Error),
}

/// A reader that fails once it has read more than `left` bytes.
struct Limited<'a, R> {
    reader: R,
    left: &'a Cell<u64>,
}

impl Archive {
    /// Unpacks a tar, which may be compressed with gzip, into `scratch`. `base` is the pipeline file's directory in it.
    /// Each entry counts towards `bytes_max` with its size plus [`ENTRY_COST`]. Does blocking disk I/O.
    pub fn unpack(tar: impl Read, base: &str, scratch: &Path, bytes_max: u64) -> io::Result<Self> {
        let files = tempfile::tempdir_in(scratch)?;
        // Make the enclosing directory private, so that other users cannot reach the files whatever their modes are.
        fs::set_permissions(files.path(), Permissions::from_mode(0o700))?;
        let root = files.path().canonicalize()?.join("tree");
        fs::create_dir(&root)?;
        let bytes = unpack(decompressed(BufReader::new(tar))?, &root, bytes_max)?;
        let base = Path::new(base.trim_start_matches('/'));
        let directory = Directory::within(&root, base, scratch, (READS_MAX * bytes).max(READ_BYTES_MIN))?;
        if !directory.follow(directory.path()).is_ok_and(|real| real.is_dir()) {
            return Err(io::Error::other(format!("it has no directory `{}`", base.display())));
        }
        Ok(Self { directory, _files: Some(files) })
    }

    /// Wraps the checkout of a commit with this many entries and bytes. The limits of an uploaded archive apply.
    pub fn of_checkout(
        root: &Path,
        scratch: &Path,
        entries: u64,
        bytes: u64,
        log: Option<Arc<dyn CommitLog>>,
    ) -> io::Result<Self> {
        let work = (READS_MAX * (bytes + entries * ENTRY_COST)).max(READ_BYTES_MIN);
        let mut directory = Directory::within(root, Path::new(""), scratch, work)?;
        directory.origin = Origin::Checkout(log);
        Ok(Self { directory, _files: None })
    }

    /// Registers the files that are Git LFS pointers without fetched content. Packing any of these files then fails.
    #[must_use]
    pub fn refusing(mut self, unfetched: Unfetched) -> Self {
        self.directory.unfetched = unfetched;
        self
    }

    /// Packs the archive's files that the pipeline names, as [`Sources::pack`] does.
    pub fn pack(&self, pipeline: &mut Pipeline) -> Result<Sources, NotPacked> {
        self.reading(|directory| Sources::pack(pipeline, directory))
    }

    /// Runs `work` on the archive's directory, and removes this machine's paths from any error.
    pub fn reading<T>(&self, work: impl FnOnce(&Directory) -> Result<T, SourceError>) -> Result<T, NotPacked> {
        work(&self.directory).map_err(|error| match error {
            SourceError::Write { error, .. } => NotPacked::Disk(error),
            error => NotPacked::Pipeline(self.directory.shown(&error.to_string())),
        })
    }
}

/// The project files and Git information for planning a pipeline file that came over HTTP or from a commit. The planner
/// does not run Git in this case, so the submitter supplies the Git information.
#[derive(Debug)]
pub struct Uploaded {
    /// The project's files, if there are any.
    pub archive: Option<Archive>,
    /// Information about the project's commit, if it is known.
    pub git: Option<Git>,
}

impl Uploaded {
    const NO_ARCHIVE: &str =
        "use `longshore submit`, or upload the project to /v1/blobs/archives and name it as `archive`";

    /// Packs the directories that the pipeline names.
    pub fn pack(&self, pipeline: &mut Pipeline) -> Result<Sources, NotPacked> {
        match &self.archive {
            Some(archive) => archive.pack(pipeline),
            None if pipeline.reads_files() => Err(NotPacked::Pipeline(format!(
                "`sources`, `build`, `cache.files` and the file of `for_each` need files: {}",
                Self::NO_ARCHIVE
            ))),
            None => Ok(Sources::default()),
        }
    }
}

impl Checkout for Uploaded {
    fn git(&self) -> Result<Git, String> {
        self.git.clone().ok_or_else(|| "the request has no `git_commit`, `git_branch` or `git_tag`".to_owned())
    }

    fn hash(&self, pattern: &str) -> Result<BlobHash, String> {
        let Archive { directory, .. } = self.archive.as_ref().ok_or(Self::NO_ARCHIVE)?;
        cache_files::hash(pattern, directory).map_err(|reason| directory.shown(&reason))
    }

    fn text(&self, path: &str) -> Result<String, String> {
        self.archive.as_ref().ok_or(Self::NO_ARCHIVE)?.directory.text(path)
    }
}

fn decompressed<'a>(mut tar: impl BufRead + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let other = |kind| Err(io::Error::other(format!("it is {kind}; upload a tar, plain or with gzip")));
    match tar.fill_buf()? {
        [0x1f, 0x8b, ..] => Ok(Box::new(MultiGzDecoder::new(tar))),
        [b'P', b'K', 3, 4, ..] => other("a zip file"),
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0xfd, b'7', b'z', b'X', b'Z', ..] | [b'B', b'Z', b'h', b'9', ..] => {
            other("compressed with zstd, xz or bzip2")
        }
        [] => other("empty"),
        _ => Ok(Box::new(tar)),
    }
}

/// Unpacks a tar into `root`, and returns the total cost of its entries in bytes.
fn unpack(tar: impl Read, root: &Path, bytes_max: u64) -> io::Result<u64> {
    let left = Cell::new(HEADER_BYTES_MAX);
    let mut archive = tar::Archive::new(Limited { reader: tar, left: &left });
    let mut bytes = 0_u64;
    let mut directories = BTreeMap::new();
    for entry in archive.entries()? {
        let mut entry = entry.map_err(|error| match error.kind() {
            // Replace the tar library's message, which would quote the bytes that it mistook for a header.
            io::ErrorKind::Other => io::Error::other("it is not a tar archive, or it is damaged"),
            _ => error,
        })?;
        let name = name_of(&entry)?;
        // Parent directories that the archive does not list are created too.
        let parents = name.ancestors().skip(1).take_while(|parent| !directories.contains_key(*parent));
        let parents: Vec<PathBuf> = parents.map(Path::to_owned).collect();
        bytes = bytes.saturating_add(entry.size()).saturating_add(ENTRY_COST * (1 + parents.len() as u64));
        if bytes > bytes_max {
            return Err(io::Error::other(format!("its files have more than {bytes_max} bytes")));
        }
        left.set(entry.size() + HEADER_BYTES_MAX);
        let mode = entry.header().mode().unwrap_or(0o755);
        let mtime = entry.header().mtime().unwrap_or(0);
        directories.extend(parents.into_iter().map(|parent| (parent, (0o755, mtime))));
        add(&mut entry, root).map_err(|error| without_paths(&name, &error))?;
        if entry.header().entry_type().is_dir() {
            directories.insert(name, (mode, mtime));
        }
        left.set(HEADER_BYTES_MAX);
    }
    restore_directories(root, &directories).map(|()| bytes)
}

fn name_of(entry: &Entry<'_, impl Read>) -> io::Result<PathBuf> {
    let name = entry.path()?;
    if name.as_os_str().len() > NAME_BYTES_MAX {
        return Err(too_long());
    }
    if name.components().any(|part| part == Component::ParentDir) {
        return Err(io::Error::other(format!("`{}` is outside of it", name.display())));
    }
    Ok(name.components().filter(|part| matches!(part, Component::Normal(_))).collect())
}

/// Unpacks one entry. The tar library writes nothing outside `root`, even if earlier entries created links.
fn add(entry: &mut Entry<'_, impl Read>, root: &Path) -> io::Result<()> {
    use EntryType::{Continuous, Directory, GNUSparse, Link, Regular, Symlink};
    let kind = entry.header().entry_type();
    // Skip devices and pipes, as packing a directory does. Also skip the comment entry that `git archive` adds.
    if !matches!(kind, Regular | Continuous | GNUSparse | Link | Symlink | Directory) {
        return io::copy(entry, &mut io::sink()).map(drop);
    }
    let path = root.join(name_of(entry)?);
    // Give the owner full access to each directory, so that it can be filled now and removed later.
    if entry.unpack_in(root)? && path.symlink_metadata()?.is_dir() {
        fs::set_permissions(path, Permissions::from_mode(0o700))?;
    }
    io::copy(entry, &mut io::sink()).map(drop)
}

/// Sets each directory's mode and modification time from the archive. The same archive must give the same packed
/// sources, regardless of the current time and the umask.
fn restore_directories(root: &Path, declared: &BTreeMap<PathBuf, (u32, u64)>) -> io::Result<()> {
    for entry in walk::below(root) {
        // Leave out the path, which is one on this machine.
        let entry =
            entry.map_err(|error| error.into_io_error().expect("links are not followed, so there is no loop"))?;
        if entry.file_type().is_dir() {
            let name = entry.path().strip_prefix(root).unwrap_or(root);
            let (mode, mtime) = declared.get(name).copied().unwrap_or((0o755, 0));
            let directory = File::open(entry.path())?;
            directory.set_permissions(Permissions::from_mode(mode & 0o777 | 0o700))?;
            directory.set_modified(UNIX_EPOCH + Duration::from_secs(mtime.min(u32::MAX.into())))?;
        }
    }
    Ok(())
}

/// Rewrites an error of the tar library, whose messages reveal paths on this machine.
fn without_paths(name: &Path, error: &io::Error) -> io::Error {
    let reason = match error.kind() {
        io::ErrorKind::StorageFull => "the disk is full",
        _ => "the archive ends in the middle of this file, or it is behind a link that leads outside",
    };
    io::Error::new(error.kind(), format!("`{}` cannot be unpacked: {reason}", name.display()))
}

fn too_long() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "one of its names is too long")
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.reader.read(buffer)?;
        self.left.set(self.left.get().checked_sub(read as u64).ok_or_else(too_long)?);
        Ok(read)
    }
}

#[cfg(test)]
#[path = "archive_tests.rs"]
mod tests;
