//! Gives access to the directory of a pipeline file. For an untrusted project, paths and links must stay inside the
//! project.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use longshore_protocol::encoding::decode;

/// The name of the file that lists what a source directory leaves out.
pub const IGNORE_FILE: &str = ".longshoreignore";

/// The cost of visiting one directory entry, as the number of bytes that could be read in the same time.
pub(super) const ENTRY_COST: u64 = 16 * 1024;

/// What parsing costs from the read budget: per byte of a Dockerfile, and per byte and per line of an ignore file.
/// Ignore files are expensive because each pattern is compiled into an automaton.
pub(super) const PARSED_BYTE_COST: u64 = 256;
const PATTERN_BYTE_COST: u64 = 4096;
const PATTERN_COST: u64 = 64 * 1024;

/// The first bytes of a Git LFS pointer file.
pub(super) const LFS_POINTER: &[u8] = b"version http";

/// The files that are still Git LFS pointers, by absolute path, each with the reason why it was not fetched.
pub type Unfetched = BTreeMap<PathBuf, String>;

/// The directory to which the paths of a pipeline are relative.
#[derive(Debug)]
pub struct Directory {
    base: PathBuf,
    /// The directory in which the packed tar files are written.
    scratch: PathBuf,
    /// The limits for an untrusted project. `None` on the submitter's own machine.
    bounds: Option<Bounds>,
    /// In a checkout: the files whose content could not be fetched from Git LFS.
    pub(super) unfetched: Unfetched,
    pub(super) origin: Origin,
}

/// Where a project's files come from.
#[derive(Debug)]
pub(super) enum Origin {
    /// The machine of the user who runs this process.
    Own,
    /// An uploaded archive.
    Upload,
    /// A commit of a connected repository.
    Checkout(Option<Arc<dyn CommitLog>>),
}

/// The history of a checkout, which has no `.git` of its own.
pub trait CommitLog: Debug + Send + Sync {
    /// Runs `git log` with `options` for one file, whose path is relative to the checkout's root. Returns `None` after
    /// any failure. Blocks until Git has ended.
    fn log(&self, options: &[&str], file: &Path) -> Option<Vec<u8>>;
}

#[derive(Debug)]
struct Bounds {
    /// The project's canonical root. Paths outside it are treated as missing.
    root: PathBuf,
    /// The remaining read budget. Without it, links to directories or many paths into one tree could cause unlimited
    /// work.
    bytes_left: AtomicU64,
}

impl Directory {
    /// A directory of the user who runs this process; its paths may lead anywhere. The empty path is the working
    /// directory.
    pub fn own(base: PathBuf) -> Self {
        Self { base, scratch: std::env::temp_dir(), bounds: None, unfetched: Unfetched::new(), origin: Origin::Own }
    }

    /// A directory in an untrusted project. At most `bytes_max` are read, and only below `root`.
    pub(super) fn within(root: &Path, base: &Path, scratch: &Path, bytes_max: u64) -> io::Result<Self> {
        let root = root.canonicalize()?;
        let base = root.join(base);
        let bounds = Some(Bounds { root, bytes_left: bytes_max.into() });
        Ok(Self { base, scratch: scratch.to_owned(), bounds, unfetched: Unfetched::new(), origin: Origin::Upload })
    }

    /// Refuses a file that is an unfetched Git LFS pointer. A step would mistake the pointer for the real file.
    pub(super) fn refuse_pointer(&self, path: &Path, beginning: &[u8]) -> io::Result<()> {
        if !self.unfetched.is_empty()
            && beginning.trim_ascii_start().starts_with(LFS_POINTER)
            && let Some(reason) = self.unfetched.get(&self.follow(path)?)
        {
            let hint = "if no step needs it, leave it out with .longshoreignore";
            return Err(io::Error::other(format!("it is in Git LFS, and {reason}; {hint}")));
        }
        Ok(())
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.base
    }

    /// Whether a path leads to anything.
    pub fn has(&self, path: &str) -> bool {
        self.follow(&self.base.join(path)).is_ok()
    }

    pub(super) fn scratch(&self) -> &Path {
        &self.scratch
    }

    pub(super) fn is_bounded(&self) -> bool {
        self.bounds.is_some()
    }

    /// Resolves the symbolic links in a path. Call this before any operation that could follow a link.
    pub(super) fn follow(&self, path: &Path) -> io::Result<PathBuf> {
        let real = path.canonicalize();
        let Some(Bounds { root, .. }) = &self.bounds else { return real };
        // Always report "not found", because different errors would reveal what exists outside the root.
        real.ok().filter(|real| real.starts_with(root)).ok_or_else(|| ErrorKind::NotFound.into())
    }

    /// Reads a whole configuration file.
    pub(super) fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        /// The size limit for a configuration file. `BuildKit` has the same limit for a Dockerfile.
        const BYTES_MAX: u64 = 16 << 20;
        let path = self.follow(path)?;
        let bytes = path.metadata()?.len();
        if bytes > BYTES_MAX {
            return Err(io::Error::other(format!("it has {bytes} bytes, the limit is {BYTES_MAX}")));
        }
        self.spend(bytes)?;
        std::fs::read(path)
    }

    /// Reads a file that a pipeline includes. Links must not lead outside the directory, even on the submitter's
    /// machine.
    pub fn text(&self, path: &str) -> Result<String, String> {
        let read = || {
            let real = self.follow(&self.base.join(path))?;
            if !real.starts_with(self.follow(&self.base.join("."))?) || !real.is_file() {
                return Err(io::Error::other("it is not a file, or is a link that leads outside"));
            }
            self.read(&real)
        };
        let bytes = read().map_err(|error| match error.kind() {
            ErrorKind::NotFound => "there is no such file".to_owned(),
            _ => self.shown(&error.to_string()),
        })?;
        decode(bytes).map_err(|error| error.to_string())
    }

    /// Reads an ignore file, and charges its patterns to the budget.
    pub(super) fn read_patterns(&self, path: &Path) -> io::Result<Vec<u8>> {
        let bytes = self.read(path)?;
        let lines = memchr::memchr2_iter(b'\n', b'\r', &bytes).count();
        self.spend(lines as u64 * PATTERN_COST + bytes.len() as u64 * PATTERN_BYTE_COST).map(|()| bytes)
    }

    /// Charges bytes that are about to be read to the read budget. Fails if the budget is used up.
    pub(super) fn spend(&self, bytes: u64) -> io::Result<()> {
        let Some(Bounds { bytes_left, .. }) = &self.bounds else { return Ok(()) };
        let spent = bytes_left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(bytes));
        spent.map(drop).map_err(|_| io::Error::other("the pipeline and its archive ask for too much work"))
    }

    /// Removes the project's location on this machine from a message.
    pub(super) fn shown(&self, message: &str) -> String {
        let Some(Bounds { root, .. }) = &self.bounds else { return message.to_owned() };
        let root = root.to_string_lossy();
        message.replace(&format!("{root}/"), "").replace(&*root, ".")
    }
}
