//! A container's files, in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use longshore_supervisor::injection::{Entry, InjectError, Kind, Refusal, Walk, WalkError, check_target, each_entry};
use longshore_supervisor::wire::Contents;
use parking_lot::{Mutex, MutexGuard};

/// What is at a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Node {
    File(Bytes),
    Dir,
    Link(String),
}

/// A file tree. Paths have no leading slash; `""` is the root. Copies share the content of files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Files(BTreeMap<String, Node>);

pub(crate) fn lock(files: &Mutex<Files>) -> MutexGuard<'_, Files> {
    files.lock()
}

impl Files {
    /// Resolves a path relative to `dir`, without `.`, `..` and doubled slashes. Links are not followed.
    pub(crate) fn resolve(dir: &str, path: &str) -> String {
        let mut parts: Vec<&str> = Vec::new();
        let base = if path.starts_with('/') { "" } else { dir };
        for part in base.split('/').chain(path.split('/')) {
            match part {
                "" | "." => {}
                ".." => drop(parts.pop()),
                part => parts.push(part),
            }
        }
        parts.join("/")
    }

    pub(crate) fn get(&self, path: &str) -> Option<&Node> {
        if path.is_empty() { Some(&Node::Dir) } else { self.0.get(path) }
    }

    /// All entries. Each directory comes before its contents.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&String, &Node)> {
        self.0.iter()
    }

    pub(crate) fn is_dir(&self, path: &str) -> bool {
        self.get(path) == Some(&Node::Dir)
    }

    /// Puts something at a path, and replaces what was there. `false` if its directory does not exist.
    pub(crate) fn put(&mut self, path: String, node: Node) -> bool {
        if path.is_empty() || !self.is_dir(parent(&path)) {
            return false;
        }
        if node != Node::Dir {
            self.remove(&path);
        }
        self.0.insert(path, node);
        true
    }

    /// Removes a path and everything below it.
    pub(crate) fn remove(&mut self, path: &str) -> bool {
        let below = format!("{path}/");
        let before = self.0.len();
        self.0.retain(|known, _| known != path && !known.starts_with(&below));
        self.0.len() < before
    }

    pub(crate) fn make_dirs(&mut self, path: &str) {
        let ends = path.match_indices('/').map(|(at, _)| at).chain([path.len()]);
        for end in ends.filter(|end| *end > 0) {
            self.0.entry(path[..end].to_owned()).or_insert(Node::Dir);
        }
    }

    /// What is below a directory.
    pub(crate) fn below<'a>(&'a self, dir: &str) -> impl Iterator<Item = (&'a String, &'a Node)> {
        let prefix = format!("{dir}/");
        self.0.range(prefix.clone()..).take_while(move |(path, _)| path.starts_with(&prefix))
    }

    /// The paths that no image can hold.
    pub(crate) fn reserved_names(&self) -> Vec<String> {
        let mut contents = Contents::default();
        self.0.keys().for_each(|path| contents.add_name(Path::new(path)));
        contents.reserved
    }

    /// Makes a path, and everything below it, the same as in `from`.
    pub(crate) fn restore(&mut self, path: &str, from: &Self) {
        self.remove(path);
        if let Some(node) = from.0.get(path) {
            self.0.insert(path.to_owned(), node.clone());
        }
        let below: Vec<_> = from.below(path).map(|(path, node)| (path.clone(), node.clone())).collect();
        self.0.extend(below);
    }

    /// The size of all files that `base` does not have, or that differ there.
    pub(crate) fn bytes_beyond(&self, base: &Self) -> u64 {
        let changed = self.0.iter().filter(|(path, node)| base.0.get(*path) != Some(*node));
        changed.map(|(_, node)| if let Node::File(bytes) = node { bytes.len() as u64 } else { 0 }).sum()
    }

    /// Unpacks a tar below `target`, by the rules of every Engine. On an error nothing has changed.
    pub(crate) fn inject(&mut self, target: &str, tar: &[u8]) -> Result<(), InjectError> {
        let mut injection = Injection { files: self.clone(), target: String::new(), links: BTreeSet::new() };
        let entered = injection.enter("", &check_target(target)?);
        injection.target = entered.map_err(|error| InjectError::no_target(target, error))?;
        each_entry(tar, |entry| injection.unpack(entry))?;
        *self = injection.files;
        Ok(())
    }
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

/// A tar that is being unpacked.
struct Injection {
    files: Files,
    target: String,
    /// Symbolic links that the tar made: they are not followed.
    links: BTreeSet<String>,
}

impl Injection {
    fn unpack(&mut self, entry: &mut Entry<'_>) -> Result<(), InjectError> {
        let target = self.target.clone();
        let directory = self.enter(&target, entry.parent()).map_err(|error| entry.no_directory(error))?;
        let name = entry.path.file_name().unwrap_or_default().to_string_lossy();
        let path = Files::resolve(&directory, &name);
        let (node, own_link) = match &entry.kind {
            Kind::Directory => return self.directory(entry, &directory, path),
            Kind::Symlink(to) => {
                if self.files.is_dir(&path) && self.files.below(&path).next().is_some() {
                    return Err(entry.refuse(Refusal::ReplacesDirectory(path.into())));
                }
                (Node::Link(to.to_string_lossy().into_owned()), true)
            }
            Kind::HardLink(to) => {
                let parent = self.enter(&target, to.parent().unwrap_or(Path::new("")));
                let parent = parent.map_err(|error| entry.refuse(Refusal::HardLinkToNothing(error)))?;
                let to = Files::resolve(&parent, &to.file_name().unwrap_or_default().to_string_lossy());
                let linked = self.files.get(&to).filter(|node| **node != Node::Dir).cloned();
                let linked = linked.ok_or_else(|| entry.refuse(Refusal::HardLinkToNoFile))?;
                (linked, self.links.contains(&to))
            }
            Kind::File | Kind::Fifo => {
                let mut content = Vec::new();
                entry.content.read_to_end(&mut content).map_err(InjectError::Input)?;
                (Node::File(content.into()), false)
            }
        };
        self.links.remove(&path);
        if own_link {
            self.links.insert(path.clone());
        }
        self.files.put(path, node);
        Ok(())
    }

    /// Where the container has a link to a directory, the link stays.
    fn directory(&mut self, entry: &Entry<'_>, parent: &str, path: String) -> Result<(), InjectError> {
        if matches!(self.files.get(&path), Some(Node::Link(_))) && !self.links.contains(&path) {
            let name = entry.path.file_name().unwrap_or_default();
            match self.enter(parent, Path::new(name)) {
                Ok(_) => return Ok(()),
                Err(WalkError::NoDirectory(_)) => {} // replaced, like any file
                Err(error) => return Err(entry.no_directory(error)),
            }
        }
        if !self.files.is_dir(&path) {
            self.files.remove(&path);
        }
        self.links.remove(&path);
        self.files.put(path, Node::Dir);
        Ok(())
    }

    /// Finds a directory as a process in the container does. Missing ones are made.
    fn enter(&mut self, from: &str, path: &Path) -> Result<String, WalkError> {
        let mut at = from.to_owned();
        let mut walk = Walk::new(path);
        while let Some(name) = walk.next() {
            if name == ".." {
                if at.is_empty() {
                    return Err(walk.leads_out());
                }
                parent(&at.clone()).clone_into(&mut at);
                continue;
            }
            let path = Files::resolve(&at, &name.to_string_lossy());
            match self.files.get(&path).cloned() {
                Some(Node::Dir) => at = path,
                Some(Node::File(_)) => return Err(WalkError::NoDirectory(path.into())),
                Some(Node::Link(_)) if self.links.contains(&path) => return Err(WalkError::OwnLink(path.into())),
                Some(Node::Link(to)) => {
                    walk.follow(path.into(), Path::new(&to))?;
                    if to.starts_with('/') {
                        at.clear();
                    }
                }
                None => {
                    self.files.put(path.clone(), Node::Dir);
                    at = path;
                }
            }
        }
        Ok(at)
    }
}
