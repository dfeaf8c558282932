//! A *survey* records which source files a cached snapshot has, and which paths its step changed. The step's worker
//! reads the container once, so later runs need to compare only file lists.

use std::collections::{BTreeMap, BTreeSet};

use super::layout::Layout;
use super::manifest::{Decoder, Entry, Kind, Manifest, Name, ancestors, encode_bytes};

const MAGIC: &[u8] = b"longshore survey 1\n";

/// The state of the sources in a cached snapshot.
#[derive(Debug, PartialEq, Eq)]
pub struct Survey {
    /// The sources that the snapshot was made with, by their paths in the container.
    pub(super) given: Manifest,
    /// Paths that steps have changed, deleted or created. A directory stands for everything below it.
    pub(super) touched: BTreeSet<Name>,
    /// The owner of each source's files, keyed by the source's index. A step may have changed the owner with
    /// `chown -R`.
    pub(super) owners: BTreeMap<usize, Owner>,
    /// An upper bound on the modification times of the files that the step produced, in seconds since the Unix epoch.
    pub(super) built_at: u64,
}

/// The owner of a file, as the container sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// The user's id.
    pub uid: u64,
    /// The group's id.
    pub gid: u64,
}

/// Builds a [`Survey`], the record of what a step did to its source files, from the entries in the container's source
/// directories.
#[derive(Debug)]
pub struct Surveyor<'a> {
    layout: &'a Layout,
    /// The source files whose content and mode are unchanged.
    intact: BTreeMap<Name, Owner>,
    touched: BTreeSet<Name>,
    built_at: u64,
}

impl<'a> Surveyor<'a> {
    /// Starts comparing a container's files with the sources in `layout`. `now` is the worker's clock after the step's
    /// command, in seconds since the Unix epoch.
    pub fn new(layout: &'a Layout, now: u64) -> Self {
        Self { layout, intact: BTreeMap::new(), touched: BTreeSet::new(), built_at: now }
    }

    /// Records one file, directory or link that was found in the container. A directory must be added before its
    /// contents. The hash of an entry that is not among the sources is not used.
    pub fn add(&mut self, name: &[u8], found: &Entry, owner: Owner) {
        let given = self.layout.entry(name);
        if given.is_none_or(|given| given.mtime != found.mtime) {
            self.built_at = self.built_at.max(found.mtime);
        }
        if let Some(given) = given {
            let has_its_mode = given.kind != Kind::File || given.mode & 0o777 == found.mode & 0o777;
            if has_its_mode && given.has_content_of(found) {
                self.intact.insert(name.to_vec(), owner);
            }
            return;
        }
        let is_covered = ancestors(name).any(|above| self.touched.contains(above));
        let leads_to_target = || self.layout.targets.iter().flat_map(|it| ancestors(it)).any(|above| above == name);
        if !is_covered && !leads_to_target() {
            self.touched.insert(name.to_vec());
        }
    }

    /// Finishes the comparison. A source file also counts as changed by the step if it is missing from the container,
    /// or if it has a different owner than most files from the same source directory.
    pub fn finish(self) -> Survey {
        let Self { layout, intact, mut touched, built_at } = self;
        let mut counts: BTreeMap<(usize, Owner), u64> = BTreeMap::new();
        for (name, owner) in &intact {
            *counts.entry((layout.entries[name].source, *owner)).or_default() += 1;
        }
        let mut counts = Vec::from_iter(counts);
        counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        let mut owners = BTreeMap::new();
        for ((source, owner), _) in counts {
            owners.entry(source).or_insert(owner);
        }
        let mut given = Manifest::default();
        for (name, placed) in &layout.entries {
            given.0.insert(name.clone(), placed.entry);
            if intact.get(name).is_none_or(|owner| *owner != owners[&placed.source]) {
                touched.insert(name.clone());
            }
        }
        Survey { given, touched, owners, built_at }
    }
}

impl Survey {
    /// Encodes the survey for storage as a blob.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.extend(self.built_at.to_le_bytes());
        encode_bytes(&self.given.encode(), &mut out);
        out.extend((self.owners.len() as u64).to_le_bytes());
        for (source, owner) in &self.owners {
            out.extend([*source as u64, owner.uid, owner.gid].into_iter().flat_map(u64::to_le_bytes));
        }
        out.extend((self.touched.len() as u64).to_le_bytes());
        for name in &self.touched {
            encode_bytes(name, &mut out);
        }
        out
    }

    /// Decodes a survey. Returns `None` if the bytes are damaged, or have another version's format.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut decoder = Decoder(bytes.strip_prefix(MAGIC)?);
        let built_at = decoder.number()?;
        let given = Manifest::decode(decoder.bytes()?)?;
        let mut owners = BTreeMap::new();
        for _ in 0..decoder.number()? {
            let source = usize::try_from(decoder.number()?).ok()?;
            owners.insert(source, Owner { uid: decoder.number()?, gid: decoder.number()? });
        }
        let mut touched = BTreeSet::new();
        for _ in 0..decoder.number()? {
            touched.insert(decoder.bytes()?.to_vec());
        }
        Some(Self { given, touched, owners, built_at })
    }
}
