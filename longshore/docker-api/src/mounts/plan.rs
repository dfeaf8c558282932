//! Decides for each changed path which side's version wins.
//!
//! A change on one side wins. If both sides have changed a path, a version wins over a removal, and otherwise the
//! client's version wins. A read-only mount always takes the client's version.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;

use longshore_supervisor::mirror::{Action, FileKind, Keeps, RelativePath, Step};

use super::replica::Replica;

const REVIVED: &str = "is kept, because one side has removed it while the other has changed it";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Client,
    Container,
}

#[derive(Default)]
pub(super) struct Replicas {
    pub(super) client: Replica,
    pub(super) container: Replica,
}

#[derive(Default)]
pub(super) struct Plan {
    pub(super) winners: BTreeMap<RelativePath, Side>,
    /// The container's files whose changes would be lost.
    pub(super) overruled: BTreeSet<RelativePath>,
    /// What the user must be told.
    pub(super) warnings: Vec<(RelativePath, &'static str)>,
}

impl Replicas {
    /// The replica of `side`, and then the other one.
    pub(super) fn starting_with(&mut self, side: Side) -> (&mut Replica, &mut Replica) {
        match side {
            Side::Client => (&mut self.client, &mut self.container),
            Side::Container => (&mut self.container, &mut self.client),
        }
    }

    fn of(&self, side: Side) -> &Replica {
        match side {
            Side::Client => &self.client,
            Side::Container => &self.container,
        }
    }

    /// Whether a path must be left alone, because it is not known or must not be replaced.
    fn is_blocked(&self, path: &RelativePath) -> bool {
        once(path.clone()).chain(path.ancestors()).any(|path| {
            let kind = |replica: &Replica| replica.found(&path).map(|meta| meta.kind);
            matches!(kind(&self.client), Some(FileKind::Unreadable | FileKind::Special))
                || kind(&self.container) == Some(FileKind::Unreadable)
        })
    }
}

impl Plan {
    pub(super) fn new(replicas: &Replicas, is_read_only: bool) -> Self {
        let mut plan = Self::default();
        for path in replicas.client.changed().union(replicas.container.changed()) {
            if !replicas.is_blocked(path) {
                let winner = if is_read_only { Side::Client } else { plan.decide(replicas, path) };
                plan.winners.insert(path.clone(), winner);
            } else if path.parent().is_none_or(|parent| !replicas.is_blocked(&parent)) {
                plan.warnings.push((path.clone(), "is not copied: one side has a socket or a locked directory there"));
            }
        }
        for (path, side) in plan.winners.clone() {
            if replicas.of(side).version(&path).is_some() {
                plan.keep_directories_above(replicas, &path, side);
            }
        }
        plan.clear_special_files(replicas);
        plan
    }

    fn decide(&mut self, replicas: &Replicas, path: &RelativePath) -> Side {
        if !replicas.container.changed().contains(path) {
            return Side::Client;
        } else if !replicas.client.changed().contains(path) {
            return Side::Container;
        }
        match (replicas.client.version(path), replicas.container.version(path)) {
            (None, None) => Side::Client,
            (own @ None, Some(_)) | (own @ Some(_), None) => {
                self.warnings.push((path.clone(), REVIVED));
                if own.is_some() { Side::Client } else { Side::Container }
            }
            (Some(own), Some(other)) => {
                if own.kind != other.kind || !own.is_directory() || own.mode != other.mode {
                    self.overrule(replicas, path);
                }
                Side::Client
            }
        }
    }

    /// A version of `side` needs the directories that the other side has removed or replaced.
    fn keep_directories_above(&mut self, replicas: &Replicas, path: &RelativePath, side: Side) {
        let is_doomed = |above: &RelativePath| {
            self.winners.get(above).is_some_and(|winner| {
                *winner != side && !replicas.of(*winner).version(above).is_some_and(|meta| meta.is_directory())
            })
        };
        let doomed: Vec<_> = path.ancestors().filter(is_doomed).collect();
        if side == Side::Container && doomed.iter().any(|above| replicas.client.version(above).is_some()) {
            self.overrule(replicas, path);
            self.winners.insert(path.clone(), Side::Client);
            return;
        }
        for above in doomed {
            if side == Side::Client && replicas.container.version(&above).is_some() {
                self.overrule(replicas, &above);
            } else {
                self.warnings.push((above.clone(), REVIVED));
            }
            self.winners.insert(above, side);
        }
    }

    fn overrule(&mut self, replicas: &Replicas, path: &RelativePath) {
        if replicas.container.version(path).is_some_and(|meta| meta.is_directory()) {
            self.warnings.push((path.clone(), "was changed on both sides, and the container's directory gives way"));
        } else {
            self.overruled.insert(path.clone());
        }
    }

    /// The container's sockets and pipes go with a directory that the client has removed.
    fn clear_special_files(&mut self, replicas: &Replicas) {
        let mut special = Vec::new();
        for (path, side) in &self.winners {
            if *side == Side::Client && !replicas.client.version(path).is_some_and(|meta| meta.is_directory()) {
                special.extend(replicas.container.below(path).filter(|it| replicas.container.version(it).is_none()));
            }
        }
        self.winners.extend(special.into_iter().map(|path| (path.clone(), Side::Client)));
    }

    /// The steps that bring the versions of `side` to the other side. Removals come first, and a directory's contents
    /// are removed before it, and created after it.
    pub(super) fn steps_from(&self, side: Side, source: &Replica, destination: &Replica) -> Vec<Step> {
        let mut removals = Vec::new();
        let mut copies = Vec::new();
        for (path, _) in self.winners.iter().filter(|(_, winner)| **winner == side) {
            let new = source.version(path);
            let mut expected = destination.found(path);
            if new.is_none_or(|new| expected.is_some_and(|old| old.is_directory() != new.is_directory())) {
                removals.push(Step { path: path.clone(), expected: expected.take(), action: Action::Remove });
            }
            if let Some(new) = new {
                // The sides can have different owners, because only root can give a file away.
                let has_same_owner = |replica: &Replica| {
                    replica.agreed(path).map(|it| it.owner) == replica.found(path).map(|it| it.owner)
                };
                let keeps = Keeps {
                    inode: source.agreed(path).is_some_and(|old| old.inode == new.inode),
                    owner: has_same_owner(source) && has_same_owner(destination),
                };
                copies.push(Step { path: path.clone(), expected, action: Action::Copy(keeps) });
            }
        }
        removals.into_iter().rev().chain(copies).collect()
    }
}

#[cfg(test)]
mod tests;
