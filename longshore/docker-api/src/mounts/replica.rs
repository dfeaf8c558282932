//! What is known about the files on one side of a bind mount.

use std::collections::{BTreeMap, BTreeSet};

use longshore_supervisor::mirror::{FileKind, Meta, RelativePath, Report, Time};

#[derive(Default)]
pub(super) struct Replica {
    /// The files as they were last seen.
    current: BTreeMap<RelativePath, Meta>,
    /// INVARIANT: the wrapping sum of the checksums of `current`.
    sum: u64,
    /// The files as they were when they last matched the other side.
    agreed: BTreeMap<RelativePath, Meta>,
    /// INVARIANT: exactly the paths at which the [`version`](Self::version) is not the agreed one.
    changed: BTreeSet<RelativePath>,
    /// When the last scan began.
    pub(super) scanned: Option<Time>,
}

impl Replica {
    /// Takes in a scan. Returns `false` if the report does not explain all changes.
    pub(super) fn update(&mut self, report: &Report) -> bool {
        let reported: BTreeSet<_> = report.entries.iter().map(|(path, _)| path).collect();
        let mut gone = Vec::new();
        for directory in &report.listed {
            let start = directory.as_bytes().len() + 1;
            let is_child = |path: &&RelativePath| !path.as_bytes()[start..].contains(&b'/');
            gone.extend(self.below(directory).filter(is_child).filter(|path| !reported.contains(path)).cloned());
        }
        for path in gone {
            self.remove_below(&path);
            self.set(&path, None);
        }
        for (path, meta) in &report.entries {
            if !meta.is_directory() && self.found(path).is_some_and(|old| old.is_directory()) {
                self.remove_below(path);
            }
            self.set(path, Some(*meta));
        }
        self.scanned = Some(report.began);
        self.sum == report.sum
    }

    /// What is at a path.
    pub(super) fn found(&self, path: &RelativePath) -> Option<Meta> {
        self.current.get(path).copied()
    }

    /// What the other side should get of a path. Sockets, pipes and devices count as nothing.
    pub(super) fn version(&self, path: &RelativePath) -> Option<Meta> {
        self.found(path).filter(|meta| meta.kind != FileKind::Special)
    }

    pub(super) fn agreed(&self, path: &RelativePath) -> Option<Meta> {
        self.agreed.get(path).copied()
    }

    pub(super) fn changed(&self) -> &BTreeSet<RelativePath> {
        &self.changed
    }

    pub(super) fn below(&self, directory: &RelativePath) -> impl Iterator<Item = &RelativePath> {
        self.current.range(directory.descendants()).map(|(path, _)| path)
    }

    /// Records that `version` matches the other side.
    pub(super) fn agree(&mut self, path: &RelativePath, version: Option<Meta>) {
        match version {
            Some(meta) => self.agreed.insert(path.clone(), meta),
            None => self.agreed.remove(path),
        };
        self.note_change(path);
    }

    pub(super) fn set(&mut self, path: &RelativePath, new: Option<Meta>) {
        let old = match new {
            Some(meta) => self.current.insert(path.clone(), meta),
            None => self.current.remove(path),
        };
        if old != new {
            let checksum = |meta: Option<Meta>| meta.map_or(0, |it| it.checksum(path));
            self.sum = self.sum.wrapping_sub(checksum(old)).wrapping_add(checksum(new));
            self.note_change(path);
        }
    }

    fn remove_below(&mut self, directory: &RelativePath) {
        for path in self.below(directory).cloned().collect::<Vec<_>>() {
            self.set(&path, None);
        }
    }

    fn note_change(&mut self, path: &RelativePath) {
        if self.version(path) == self.agreed(path) {
            self.changed.remove(path);
        } else {
            self.changed.insert(path.clone());
        }
    }
}
