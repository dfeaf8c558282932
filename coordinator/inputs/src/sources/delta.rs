//! Packs what has changed in a directory since its [`Index`] was written.
//!
//! The *base* is a tar of the whole directory, and each *delta* is a tar of later changes. Together they give exactly
//! the entries of a full tar, with their modes and modification times. So a file that was only touched is packed again.

use std::collections::{HashMap, HashSet};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use longshore_protocol::process::wall_ms;
use longshore_protocol::sources::{Entry, Kind, Manifest, Name};
use walkdir::os::unix::MetadataExt as _;
use walkdir::{DirEntry, Metadata};

use super::directory::Directory;
use super::error::{SourceError, in_scratch};
use super::index::{FileStatus, Index, Layer};
use super::pack::{self, Packed};
use super::selection::Selection;
use super::tar_file::TAR_HEADER_BYTES;

/// The deltas' total size is limited to the base tar's size divided by this number. Every step unpacks the deltas, so
/// beyond that size a new base is cheaper.
const BASE_SHARE: u64 = 10;

/// How long a file must be unchanged before its [`FileStatus`] is trusted. Some file systems count time in steps of two
/// seconds, so a recently changed file can change again without getting a new timestamp.
const SETTLED_SECONDS: u64 = 2;

/// Collects each file's [`FileStatus`] for the next index. Call `note` before reading the file.
pub(super) struct Statuses {
    settled_before: i64,
    pub(super) by_name: HashMap<Name, FileStatus>,
}

impl Statuses {
    pub(super) fn new() -> Self {
        let settled_before = (wall_ms() / 1000).saturating_sub(SETTLED_SECONDS).cast_signed();
        Self { settled_before, by_name: HashMap::new() }
    }

    pub(super) fn note(&mut self, name: &Path, metadata: &Metadata) {
        if metadata.is_file() && metadata.ctime() < self.settled_before {
            self.by_name.insert(name.as_os_str().as_bytes().to_vec(), FileStatus::of(metadata));
        }
    }
}

/// Packs the directory's changes as a delta. Returns the new index and the delta's tar, which is empty if nothing has
/// changed. Returns `None` if the whole directory must be packed again.
pub(super) fn pack(
    base: &Directory,
    selection: &Selection,
    mut index: Index,
    deltas_max: usize,
) -> Result<Option<(Index, Packed)>, SourceError> {
    let last = index.manifest();
    // First try to add one more delta on top of the existing ones. If the deltas would then be too many or too large,
    // replace them all with a single delta against the base tar.
    let mut choices = vec![index.layers.len(), 1];
    choices.dedup();
    for kept in choices {
        let layers = &index.layers[..kept];
        let spent: u64 = layers[1..].iter().map(|layer| layer.tar.1).sum();
        let mut scan = Scan {
            base,
            index: &index,
            last: &last,
            below: if kept == 1 { &layers[0].manifest } else { &last },
            unchanged: HashSet::new(),
            statuses: Statuses::new(),
            room: Some((layers[0].tar.1 / BASE_SHARE).saturating_sub(spent)),
        };
        let packed = pack::pack_some(base, selection, &mut |name, entry| scan.must_pack(name, entry))?;
        let manifest = scan.with_removals(packed.manifest().map_err(|error| in_scratch(base, error))?);
        let has_changes = manifest.0.iter().any(|(name, entry)| scan.below.0.get(name) != Some(entry));
        let deltas = kept - 1 + usize::from(has_changes);
        if scan.room.is_some() && deltas <= deltas_max && !changes_a_type(&manifest, layers) {
            index.statuses = scan.statuses.by_name;
            index.layers.truncate(kept);
            index.layers.extend(has_changes.then(|| Layer { tar: packed.blob(), manifest }));
            return Ok(Some((index, packed)));
        }
    }
    Ok(None)
}

/// Whether the delta changes an entry's type, for example from a link to a directory. Such a delta cannot be applied on
/// top of earlier layers, because unpacking a directory over a link follows the link.
fn changes_a_type(delta: &Manifest, layers: &[Layer]) -> bool {
    delta.0.iter().filter(|(_, new)| new.kind != Kind::Removed).any(|(name, new)| {
        let mut earlier = layers.iter().filter_map(|layer| layer.manifest.0.get(name));
        earlier.any(|old| old.kind != Kind::Removed && old.kind != new.kind)
    })
}

/// One walk over the directory.
struct Scan<'a> {
    base: &'a Directory,
    index: &'a Index,
    /// The manifest that results from applying all layers of the index.
    last: &'a Manifest,
    /// The manifest to which the delta is applied.
    below: &'a Manifest,
    unchanged: HashSet<&'a [u8]>,
    statuses: Statuses,
    /// How many more changed bytes fit in the delta. `None` once the limit is exceeded, after which the walk reads no
    /// more files.
    room: Option<u64>,
}

impl Scan<'_> {
    /// Whether an entry belongs in the delta. An entry that cannot be compared is packed, and the packer reports what
    /// is wrong with it.
    fn must_pack(&mut self, name: &Path, entry: &DirEntry) -> bool {
        if self.room.is_none() {
            return false;
        }
        let Ok(metadata) = entry.metadata() else { return true };
        self.statuses.note(name, &metadata);
        if let Some((name, old)) = self.below.0.get_key_value(name.as_os_str().as_bytes())
            && self.is_unchanged(name, old, entry.path(), &metadata)
        {
            self.unchanged.insert(name);
            return false;
        }
        self.spend(if metadata.is_file() { metadata.len() } else { 0 });
        self.room.is_some()
    }

    fn is_unchanged(&self, name: &[u8], old: &Entry, path: &Path, now: &Metadata) -> bool {
        if old.mode != now.mode() & 0o7777 || old.mtime != u64::try_from(now.mtime()).unwrap_or(0) {
            return false;
        }
        match old.kind {
            Kind::File => now.is_file() && old.size == now.len() && self.hash_of(name, path, now) == Some(old.hash),
            Kind::Directory => now.is_dir(),
            Kind::Link => path.read_link().is_ok_and(|target| blake3::hash(target.as_os_str().as_bytes()) == old.hash),
            Kind::Removed => false,
        }
    }

    fn hash_of(&self, name: &[u8], path: &Path, metadata: &Metadata) -> Option<blake3::Hash> {
        if self.index.statuses.get(name) == Some(&FileStatus::of(metadata)) {
            return self.last.0.get(name).map(|entry| entry.hash);
        }
        self.base.spend(metadata.len()).ok()?;
        Some(blake3::Hasher::new().update_reader(pack::open(path).ok()?).ok()?.finalize())
    }

    /// Marks as removed every earlier entry that the walk has neither packed nor found unchanged.
    fn with_removals(&mut self, mut packed: Manifest) -> Manifest {
        for (name, old) in &self.below.0 {
            if !self.unchanged.contains(&name[..]) && !packed.0.contains_key(name) {
                packed.0.insert(name.clone(), Entry::REMOVED);
                self.spend(old.size);
            }
        }
        packed
    }

    fn spend(&mut self, bytes: u64) {
        self.room = self.room.and_then(|room| room.checked_sub(bytes.saturating_add(TAR_HEADER_BYTES)));
    }
}
