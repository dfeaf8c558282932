//! Computes the version of a data set. A file is read only if its metadata has changed since it was last read.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use longshore_protocol::BlobHash;
use longshore_protocol::features::DatasetVersion;
use rustix::fs::{FileType, Mode, OFlags};
use tokio_util::sync::CancellationToken;

use super::walk::{Entry, at, check_stop, locate, stat, walk};

/// How often the changed files are read before a data set counts as still changing.
const READINGS_MAX: usize = 3;

/// How much of a file is read between two looks at the signal to stop.
const PIECE_BYTES: u64 = 64 << 20;

/// A data set at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Scanned {
    /// The directory, without links in its path.
    pub(super) dir: PathBuf,
    pub(super) stamp: BlobHash,
    pub(super) version: DatasetVersion,
}

/// The hashes of the files' contents, by the [identities](Entry::identity) that the files had when they were read.
#[derive(Default)]
struct Index(HashMap<blake3::Hash, blake3::Hash>);

/// Scans a data set, and keeps what it has read in `index_file`, even after an error. This call blocks.
pub(super) fn scan(dir: &Path, index_file: &Path, stop: &CancellationToken) -> io::Result<Scanned> {
    let mut index = Index::load(index_file);
    let mut has_read = false;
    let scanned = scan_with(dir, &mut index, &mut has_read, stop);
    if has_read && let Err(error) = index.save(index_file) {
        tracing::warn!(%error, "cannot save the hashes of a data set's files, so the next scan reads them again");
    }
    scanned
}

fn scan_with(dir: &Path, index: &mut Index, has_read: &mut bool, stop: &CancellationToken) -> io::Result<Scanned> {
    let mut readings = 0;
    loop {
        let dir = locate(dir)?;
        let mut listing = Listing::default();
        let stamp = walk(&dir, stop, |entry| listing.add(&dir, entry, index))?;
        *index = listing.known;
        let Some(first) = listing.unread.first() else {
            return Ok(Scanned { dir, stamp, version: DatasetVersion(BlobHash::finish(&listing.version)) });
        };
        if readings == READINGS_MAX {
            return Err(io::Error::other(format!("{} keeps changing", dir.join(&first.name).display())));
        }
        readings += 1;
        *has_read = true;
        wait_for_next_timestamp(&listing.unread);
        for entry in listing.unread {
            let content = hash_content(&dir, &entry, stop).map_err(at(&dir.join(&entry.name)))?;
            index.0.extend(content.map(|content| (entry.identity(), content)));
        }
    }
}

/// What one walk has found.
#[derive(Default)]
struct Listing {
    /// The hash of all entries. It is the data set's version if no file is unread.
    version: blake3::Hasher,
    known: Index,
    unread: Vec<Entry>,
}

impl Listing {
    fn add(&mut self, dir: &Path, entry: Entry, index: &Index) -> io::Result<()> {
        let content = match entry.kind() {
            FileType::RegularFile => {
                let identity = entry.identity();
                let Some(&content) = index.0.get(&identity) else {
                    self.unread.push(entry);
                    return Ok(());
                };
                self.known.0.insert(identity, content);
                content
            }
            FileType::Symlink => {
                let path = dir.join(&entry.name);
                blake3::hash(path.read_link().map_err(at(&path))?.as_os_str().as_bytes())
            }
            _ => blake3::hash(&[]),
        };
        self.version.update(blake3::hash(entry.name.as_os_str().as_bytes()).as_bytes()).update(content.as_bytes());
        for number in [entry.stat.stx_mode.into(), entry.stat.stx_uid, entry.stat.stx_gid] {
            self.version.update(&number.to_le_bytes());
        }
        Ok(())
    }
}

/// Waits until the file system's clock has moved on. Otherwise a file could be written again after it was read, and
/// keep its ctime. Waiting needs no comparison of clocks, which may differ on a network.
fn wait_for_next_timestamp(files: &[Entry]) {
    let has_whole_seconds = files.iter().all(|file| file.stat.stx_ctime.tv_nsec == 0);
    std::thread::sleep(Duration::from_millis(if has_whole_seconds { 2100 } else { 50 }));
}

/// Hashes a file. `None` if the file has changed or gone since it was listed.
fn hash_content(dir: &Path, listed: &Entry, stop: &CancellationToken) -> io::Result<Option<blake3::Hash>> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = match rustix::fs::open(dir.join(&listed.name), flags, Mode::empty()) {
        Err(rustix::io::Errno::NOENT) => return Ok(None),
        opened => File::from(opened?),
    };
    let mut hasher = blake3::Hasher::new();
    for _ in 0..listed.stat.stx_size.div_ceil(PIECE_BYTES) {
        check_stop(stop)?;
        hasher.update_reader((&file).take(PIECE_BYTES))?;
    }
    let read = Entry { name: listed.name.clone(), stat: stat(&file, Path::new(""))? };
    Ok((read.identity() == listed.identity()).then(|| hasher.finalize()))
}

impl Index {
    /// The file holds pairs of hashes, and then the hash of all pairs. A missing or damaged file gives an empty index.
    fn load(file: &Path) -> Self {
        let bytes = std::fs::read(file).unwrap_or_default();
        let intact = bytes.split_last_chunk::<32>().filter(|(pairs, sum)| blake3::hash(pairs) == **sum);
        let (hashes, _) = intact.map_or_default(|(pairs, _)| pairs).as_chunks::<32>();
        Self(hashes.as_chunks().0.iter().map(|&[identity, content]| (identity.into(), content.into())).collect())
    }

    fn save(&self, file: &Path) -> io::Result<()> {
        let hashes = self.0.iter().flat_map(|(identity, content)| [identity, content]);
        let pairs: Vec<u8> = hashes.flat_map(blake3::Hash::as_bytes).copied().collect();
        std::fs::create_dir_all(file.parent().unwrap_or(file))?;
        let mut saved = File::create(file)?;
        saved.write_all(&pairs)?;
        saved.write_all(blake3::hash(&pairs).as_bytes())
    }
}

#[cfg(test)]
mod tests;
