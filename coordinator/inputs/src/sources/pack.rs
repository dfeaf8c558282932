//! Packs a directory as a tar that is the same for the same files: entries sorted by name, owners 0:0, modes and
//! modification times kept (build tools compare them). A symbolic link is packed as a link and never followed, so
//! nothing from outside the directory gets in. `.longshoreignore` leaves files out.
//!
//! Other processes may change the directory during packing. A file that is deleted before the walk reaches it is left
//! out. Every packed file is complete.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _};
use std::os::unix::fs::{FileExt as _, FileTypeExt};
use std::path::{Path, PathBuf};

use longshore_pipeline::Blob;
use longshore_protocol::BlobHash;
use longshore_protocol::dockerfile::Dockerfile;
use longshore_protocol::sources::Manifest;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use walkdir::DirEntry;

use super::directory::{Directory, ENTRY_COST};
use super::docker_ignore::{DockerIgnore, Verdict};
use super::error::{SourceError, in_scratch};
use super::ignore_file::{IgnoreRules, check_not_ignored};
use super::selection::Selection;
use super::tar_file::{BUFFER_BYTES, FileError, TarFile};

/// How often a large file is read if it shrinks during the read. A file that shrinks every time is being rewritten
/// constantly.
const READS_MAX: u32 = 5;

/// The cost of comparing one file name with one ignore pattern. Like [`ENTRY_COST`], it is in bytes of the read budget.
const COMPARISON_COST: u64 = 32;

/// A blob in a temporary file. It holds the tar of a directory, a manifest, or data rows.
#[derive(Debug)]
pub struct Packed {
    /// The blob, positioned at its start. The file is anonymous, so nothing is left if this process is killed.
    pub file: File,
    /// The hash that identifies the blob.
    pub hash: BlobHash,
    /// The blob's size.
    pub bytes: u64,
    /// How many files, directories and links the tar holds.
    pub entries: u64,
    /// Sockets, pipes and devices, which are left out.
    pub special: Vec<PathBuf>,
    /// Entries that another process deleted before they could be packed.
    pub vanished: Vec<PathBuf>,
    /// Messages about tracked files that an ignore file of `init` has hidden.
    pub(super) warnings: Vec<String>,
    /// In a build context: the name of the Dockerfile.
    pub(super) dockerfile: Option<String>,
}

impl Packed {
    /// Lists and hashes the tar's entries, and then rewinds the file.
    pub(super) fn manifest(&self) -> io::Result<Manifest> {
        let manifest = Manifest::of_tar(BufReader::with_capacity(BUFFER_BYTES, &self.file))?;
        (&self.file).rewind().map(|()| manifest)
    }

    /// Writes a manifest as a blob to a temporary file in `scratch`.
    pub(super) fn of_manifest(manifest: &Manifest, scratch: &Path) -> io::Result<Self> {
        let bytes = manifest.encode();
        let file = tempfile::tempfile_in(scratch)?;
        file.write_all_at(&bytes, 0)?;
        Ok(Self::of_file(file, BlobHash::of(&bytes), bytes.len() as u64))
    }

    /// The hash and the size.
    pub fn blob(&self) -> Blob {
        (self.hash.clone(), self.bytes)
    }

    pub(super) fn of_file(file: File, hash: BlobHash, bytes: u64) -> Self {
        Self {
            file,
            hash,
            bytes,
            entries: 1,
            special: Vec::new(),
            vanished: Vec::new(),
            warnings: Vec::new(),
            dockerfile: None,
        }
    }
}

/// Packs a directory in constant memory. If `dockerfile` is given, the directory is packed as a build context. The
/// Dockerfile can be outside the directory.
pub(super) fn pack(base: &Directory, dir: &Path, dockerfile: Option<&str>) -> Result<Packed, SourceError> {
    let mut packer = Packer::new(base, dir)?;
    if let Some(file) = dockerfile {
        packer.context_rules = DockerIgnore::read(base, dir, file)?;
        packer.dockerfile = Some(dir.join(file));
    }
    packer.add_all()?;
    let set_aside = packer.set_dockerfile_aside()?;
    let dockerfile = dockerfile.map(|file| if set_aside { Dockerfile::ASIDE } else { file }.to_owned());
    Ok(Packed { dockerfile, ..packer.finish()? })
}

/// A callback that decides whether to pack an entry. It is called for each entry that is not ignored, with the entry's
/// path in the tar.
pub(super) type Filter<'f> = &'f mut dyn FnMut(&Path, &DirEntry) -> bool;

/// Packs the selected entries that a filter wants, and the directories above them.
pub(super) fn pack_some<'d>(
    base: &'d Directory,
    selection: &'d Selection,
    filter: Filter<'d>,
) -> Result<Packed, SourceError> {
    let mut packer = Packer { selection: Some(selection), filter: Some(filter), ..Packer::new(base, &selection.dir)? };
    packer.add_all()?;
    packer.finish()
}

/// Packs a directory's content, or a file alone under its own name. In the second case that name is returned too. As
/// for a bind mount, a missing path is an empty directory.
pub fn pack_path(base: &Directory, path: &str) -> Result<(Packed, Option<String>), SourceError> {
    check_not_ignored(base, path)?;
    let path = base.path().join(path);
    let Ok(real) = base.follow(&path) else {
        // A link that leads out of the project must not pass for an empty directory.
        let first_missing = path.ancestors().take_while(|it| base.follow(it).is_err()).last();
        if first_missing.is_none_or(Path::is_symlink) {
            return Err(SourceError::Missing { path });
        }
        return Ok((Packer::new(base, &path)?.finish()?, None));
    };
    let Some((dir, name)) = real.parent().zip(real.file_name()).filter(|_| real.is_file()) else {
        return Ok((pack(base, &real, None)?, None));
    };
    let mut packer = Packer::new(base, dir)?;
    packer.add_path(&real)?;
    Ok((packer.finish()?, Some(name.to_string_lossy().into_owned())))
}

/// Every entry, sorted by name, a directory before its content.
fn walk(dir: &Path) -> walkdir::IntoIter {
    super::walk::below(dir).sort_by_file_name().into_iter()
}

/// How the walk goes on after an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Continue,
    /// The entry is a directory whose content is not packed.
    SkipDirectory,
}

enum Added {
    Directory,
    FileOrLink,
    /// Not added: a socket, pipe or device.
    Special,
    /// Not added: it does not exist any more.
    Vanished,
}

struct Packer<'d> {
    base: &'d Directory,
    dir: &'d Path,
    tar: TarFile,
    ignored: IgnoreRules<'d>,
    context_rules: DockerIgnore,
    selection: Option<&'d Selection>,
    filter: Option<Filter<'d>>,
    /// The current entry's ancestor directories that are not packed yet, with their depths. They are packed as soon as
    /// something in them is.
    pending: Vec<(usize, PathBuf)>,
    /// The Dockerfile's path. It is reset to `None` once the walk has packed the Dockerfile as a regular file.
    dockerfile: Option<PathBuf>,
    buffer: Vec<u8>,
    entries: u64,
    special: Vec<PathBuf>,
    vanished: Vec<PathBuf>,
}

impl<'d> Packer<'d> {
    fn new(base: &'d Directory, dir: &'d Path) -> Result<Self, SourceError> {
        Ok(Self {
            base,
            dir,
            tar: TarFile::new(base.scratch()).map_err(|error| in_scratch(base, error))?,
            ignored: IgnoreRules::default(),
            context_rules: DockerIgnore::default(),
            selection: None,
            filter: None,
            pending: Vec::new(),
            dockerfile: None,
            buffer: Vec::new(),
            entries: 0,
            special: Vec::new(),
            vanished: Vec::new(),
        })
    }

    fn add_all(&mut self) -> Result<(), SourceError> {
        let mut entries = walk(self.dir);
        while let Some(entry) = entries.next() {
            if self.add(entry)? == Next::SkipDirectory {
                entries.skip_current_dir();
            }
        }
        Ok(())
    }

    fn add(&mut self, entry: Result<DirEntry, walkdir::Error>) -> Result<Next, SourceError> {
        let entry = match entry {
            Ok(entry) => entry,
            Err(error) => return self.walk_failed(error),
        };
        let is_dir = entry.file_type().is_dir();
        let skip = if is_dir { Next::SkipDirectory } else { Next::Continue };
        let compared = self.context_rules.len() * entry.depth();
        self.base
            .spend(ENTRY_COST + compared as u64 * COMPARISON_COST)
            .map_err(|error| self.unreadable(entry.path(), error))?;
        let name = self.name(entry.path());
        let verdict = self.context_rules.verdict(name, is_dir);
        let is_selected = self.selection.is_none_or(|selection| selection.has(entry.path()));
        if !is_selected || verdict == Verdict::Out || self.ignored.ignore(&entry) {
            return Ok(skip);
        }
        self.pending.retain(|(depth, _)| *depth < entry.depth());
        let is_unwanted = entry.depth() > 0 && self.filter.as_mut().is_some_and(|is_wanted| !is_wanted(name, &entry));
        if verdict == Verdict::InWithContent || is_unwanted {
            self.pending.extend(is_dir.then(|| (entry.depth(), entry.path().to_owned())));
        } else if entry.depth() > 0 {
            // Pack the entry, starting with any parent directories that are not packed yet. The source directory itself
            // (depth 0) gets no tar entry, so that its target directory in the container keeps its own mode.
            for (_, dir) in std::mem::take(&mut self.pending) {
                self.entries += u64::from(matches!(self.add_path(&dir)?, Added::Directory));
            }
            self.dockerfile.take_if(|file| file == entry.path() && entry.file_type().is_file());
            match self.add_path(entry.path())? {
                Added::Directory => self.entries += 1,
                Added::FileOrLink => {
                    self.entries += 1;
                    // Do not descend into the entry. The walk may have listed it as a directory before a file or link
                    // replaced it.
                    return Ok(skip);
                }
                Added::Special => self.special.push(name.to_owned()),
                Added::Vanished => {
                    self.vanished.push(name.to_owned());
                    return Ok(skip);
                }
            }
        }
        if is_dir {
            self.ignored.enter(self.base, &entry)?;
        }
        Ok(Next::Continue)
    }

    /// Adds the Dockerfile under a reserved name if it is outside the context, ignored, or a link. Returns whether it
    /// was added.
    fn set_dockerfile_aside(&mut self) -> Result<bool, SourceError> {
        let Some(path) = self.dockerfile.take() else { return Ok(false) };
        let text = self.base.read(&path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::IsADirectory => SourceError::NoDockerfile { path: path.clone() },
            _ => self.unreadable(&path, error),
        })?;
        self.tar.add_text(Dockerfile::ASIDE.as_ref(), &text).map_err(|error| in_scratch(self.base, error))?;
        Ok(true)
    }

    /// Handles a failure to list a directory or to find an entry's type.
    fn walk_failed(&mut self, error: walkdir::Error) -> Result<Next, SourceError> {
        let path = error.path().unwrap_or(self.dir).to_owned();
        let error = error.into_io_error().expect("there are no loops where links are not followed");
        self.unless_vanished(&path, Err::<(), _>(error))?;
        if path == self.dir {
            return Err(SourceError::Missing { path });
        }
        self.vanished.push(self.name(&path).to_owned());
        Ok(Next::Continue)
    }

    fn add_path(&mut self, path: &Path) -> Result<Added, SourceError> {
        let name = self.name(path);
        for _ in 0..READS_MAX {
            let found = self.unless_vanished(path, path.symlink_metadata())?;
            let Some(metadata) = found else { return Ok(Added::Vanished) };
            let kind = metadata.file_type();
            if kind.is_file() {
                match self.add_file(path)? {
                    Some(added) => return Ok(added),
                    None => continue,
                }
            }
            if kind.is_symlink() {
                let Some(target) = self.unless_vanished(path, path.read_link())? else { return Ok(Added::Vanished) };
                self.tar.add_link(name, &metadata, &target).map_err(|error| in_scratch(self.base, error))?;
                return Ok(Added::FileOrLink);
            }
            if kind.is_dir() {
                self.tar.add_dir(name, &metadata).map_err(|error| in_scratch(self.base, error))?;
                return Ok(Added::Directory);
            }
            debug_assert!(kind.is_socket() || kind.is_fifo() || kind.is_block_device() || kind.is_char_device());
            return Ok(Added::Special);
        }
        Err(SourceError::Shrinking { path: path.to_owned(), source_dir: self.dir.to_owned() })
    }

    /// Adds a regular file to the tar. Returns `None` if the file shrank meanwhile, or became another kind of entry.
    /// The caller then examines the path again.
    fn add_file(&mut self, path: &Path) -> Result<Option<Added>, SourceError> {
        let opened = match open(path) {
            // A symbolic link has replaced the file, and may lead out of the directory.
            Err(error) if error.raw_os_error() == Some(Errno::LOOP.raw_os_error()) => return Ok(None),
            opened => self.unless_vanished(path, opened)?,
        };
        let Some(mut file) = opened else { return Ok(Some(Added::Vanished)) };
        let metadata = file.metadata().map_err(|error| self.unreadable(path, error))?;
        if !metadata.is_file() {
            return Ok(None);
        }
        self.base.spend(metadata.len()).map_err(|error| self.unreadable(path, error))?;
        // Read a file that fits the buffer before writing its header. The header's size is then right even if another
        // process changes the file.
        self.buffer.clear();
        let read = Read::by_ref(&mut file).take(BUFFER_BYTES as u64).read_to_end(&mut self.buffer);
        read.and_then(|_| self.base.refuse_pointer(path, &self.buffer))
            .map_err(|error| self.unreadable(path, error))?;
        let head = self.buffer.len() as u64;
        let size = if self.buffer.len() < BUFFER_BYTES { head } else { metadata.len().max(head) };
        let rest = BufReader::with_capacity(if size > head { BUFFER_BYTES } else { 0 }, file);
        match self.tar.add_file(self.name(path), &metadata, size, &self.buffer, rest) {
            Ok(()) => Ok(Some(Added::FileOrLink)),
            Err(FileError::Shrunk) => Ok(None),
            Err(FileError::Read(error)) => Err(self.unreadable(path, error)),
            Err(FileError::Write(error)) => Err(in_scratch(self.base, error)),
        }
    }

    fn finish(self) -> Result<Packed, SourceError> {
        let (file, hash, bytes) = self.tar.finish().map_err(|error| in_scratch(self.base, error))?;
        let Self { base, ignored, entries, special, vanished, .. } = self;
        let warnings = ignored.doubtful.iter().map(|(dir, hidden)| hidden.warning(base, dir)).collect();
        Ok(Packed { file, hash, bytes, entries, special, vanished, warnings, dockerfile: None })
    }

    /// The name that this path gets in the tar.
    fn name<'p>(&self, path: &'p Path) -> &'p Path {
        path.strip_prefix(self.dir).unwrap_or(path)
    }

    /// Passes on the result of a file operation, but returns `None` if the path no longer exists.
    fn unless_vanished<T>(&self, path: &Path, found: io::Result<T>) -> Result<Option<T>, SourceError> {
        use io::ErrorKind::{NotADirectory, NotFound, StaleNetworkFileHandle};
        match found {
            Ok(found) => Ok(Some(found)),
            // `NotADirectory` means that a file has replaced one of the path's parent directories.
            Err(error) if matches!(error.kind(), NotFound | NotADirectory | StaleNetworkFileHandle) => Ok(None),
            Err(error) => Err(self.unreadable(path, error)),
        }
    }

    fn unreadable(&self, path: &Path, error: io::Error) -> SourceError {
        SourceError::Unreadable { path: path.to_owned(), source_dir: self.dir.to_owned(), error }
    }
}

/// Opens a file for reading, without following a symbolic link or waiting for a pipe's writer.
pub(super) fn open(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

#[cfg(test)]
#[path = "pack_tests.rs"]
mod tests;
