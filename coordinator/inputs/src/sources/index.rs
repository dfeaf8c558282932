//! An index records what a directory contained when it was last packed. The next time, only the changes need to be read
//! and stored.
//!
//! An index is a cache. If it is missing, damaged or cannot be written, the directory is packed whole.

use std::collections::HashMap;
use std::fs::{self, DirBuilder};
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

use longshore_protocol::Blob;
use longshore_protocol::sources::{Decoder, Manifest, Name, encode_bytes};
use walkdir::Metadata;
use walkdir::os::unix::MetadataExt as _;

use super::selection::Selection;

/// The format version, which is hashed into an index file's checksum. A file in another format then fails the check and
/// is treated as damaged.
const FORMAT: &str = "longshore source index 1";

/// How many indexes are kept: enough for one person's projects, or one repository's source directories. The least
/// recently written indexes are deleted.
const FILES_MAX: usize = 128;

/// A directory of index files. Each index describes the source tars that were uploaded to one blob store for one
/// tenant.
#[derive(Clone, Debug)]
pub struct Indexes {
    dir: PathBuf,
    destination: String,
}

/// Describes the tars that together hold a directory's last packed state.
#[derive(Debug)]
pub(super) struct Index {
    /// INVARIANT: the first layer is a tar of the whole directory. Its deltas follow, oldest first.
    pub(super) layers: Vec<Layer>,
    /// Each file's status when it was packed. If the status is unchanged, the file still has the content that `layers`
    /// record.
    pub(super) statuses: HashMap<Name, FileStatus>,
}

#[derive(Debug)]
pub(super) struct Layer {
    pub(super) tar: Blob,
    pub(super) manifest: Manifest,
}

/// A file's inode, size, mtime and ctime. A program can set the mtime back, but not the ctime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileStatus([u64; 4]);

impl FileStatus {
    pub(super) fn of(file: &Metadata) -> Self {
        let nanoseconds = |seconds: i64, rest| seconds.wrapping_mul(1_000_000_000).wrapping_add(rest).cast_unsigned();
        let modified = nanoseconds(file.mtime(), file.mtime_nsec());
        Self([file.ino(), file.len(), modified, nanoseconds(file.ctime(), file.ctime_nsec())])
    }
}

impl Indexes {
    /// Opens the indexes in `dir`, which is created on the first write. `destination` is any name that identifies where
    /// the tars are uploaded.
    pub fn new(dir: PathBuf, destination: &str) -> Self {
        Self { dir, destination: destination.to_owned() }
    }

    pub(super) fn read(&self, source: &Selection) -> Option<Index> {
        let bytes = fs::read(self.file_of(source)).ok()?;
        let (content, checksum) = bytes.split_last_chunk()?;
        (blake3::derive_key(FORMAT, content) == *checksum).then(|| Index::decode(content))?
    }

    /// Saves a source directory's index, and deletes the oldest indexes beyond the limit. The file is replaced
    /// atomically, so two commands can pack the same directory at once.
    pub(super) fn write(&self, source: &Selection, index: &Index) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        let content = index.encode();
        let mut draft = tempfile::NamedTempFile::new_in(&self.dir)?;
        draft.write_all(&content)?;
        draft.write_all(&blake3::derive_key(FORMAT, &content))?;
        draft.persist(self.file_of(source))?;

        let with_time = |file: fs::DirEntry| Some((file.metadata().ok()?.modified().ok()?, file.path()));
        let mut files: Vec<_> = fs::read_dir(&self.dir)?.flatten().filter_map(with_time).collect();
        files.sort_unstable();
        files.iter().rev().skip(FILES_MAX).try_for_each(|(_, path)| fs::remove_file(path))
    }

    fn file_of(&self, source: &Selection) -> PathBuf {
        let mut name = [self.destination.as_bytes(), source.dir.as_os_str().as_bytes()].join(&0);
        if source.is_by_git() {
            name.extend(b"\0git");
        }
        self.dir.join(blake3::hash(&name).to_string())
    }
}

impl Index {
    /// The list of the directory's entries at the time when it was last packed.
    pub(super) fn manifest(&self) -> Manifest {
        let mut manifest = self.layers[0].manifest.clone();
        for delta in &self.layers[1..] {
            manifest.apply(&delta.manifest);
        }
        manifest
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = (self.layers.len() as u64).to_le_bytes().to_vec();
        for Layer { tar: (hash, bytes), manifest } in &self.layers {
            encode_bytes(hash.as_str().as_bytes(), &mut out);
            out.extend(bytes.to_le_bytes());
            encode_bytes(&manifest.encode(), &mut out);
        }
        for (name, FileStatus(numbers)) in &self.statuses {
            encode_bytes(name, &mut out);
            out.extend_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
        }
        out
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut decoder = Decoder(bytes);
        let mut layers = Vec::new();
        for _ in 0..decoder.number().filter(|count| *count > 0)? {
            let hash = str::from_utf8(decoder.bytes()?).ok()?.parse().ok()?;
            layers.push(Layer { tar: (hash, decoder.number()?), manifest: Manifest::decode(decoder.bytes()?)? });
        }
        let mut statuses = HashMap::new();
        while !decoder.0.is_empty() {
            let name = decoder.bytes()?.to_vec();
            statuses
                .insert(name, FileStatus([decoder.number()?, decoder.number()?, decoder.number()?, decoder.number()?]));
        }
        Some(Self { layers, statuses })
    }
}
