//! The directories of the client's machine that containers may mount.

use std::io::{self, ErrorKind};
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Weak};

use longshore_supervisor::mirror::{Origin, Tree};
use parking_lot::Mutex;

use crate::container::Container;
use crate::error::{Error, Result};

pub(crate) struct Sources {
    /// A source must be one of these, or below one. They have no links.
    allowed: Vec<PathBuf>,
    /// The containers that have been started with a bind mount.
    pub(super) users: Mutex<Vec<Weak<Container>>>,
}

/// An open source of a bind mount.
#[derive(Clone)]
pub(super) struct Source {
    /// The path as the client has named it.
    pub(super) named: PathBuf,
    /// The path without links.
    pub(super) real: PathBuf,
    pub(super) tree: Arc<Tree>,
}

impl Sources {
    /// Allows the working directory, `TMPDIR`, and `more`.
    pub(crate) fn new(more: &[PathBuf]) -> Arc<Self> {
        let all = [PathBuf::from("."), std::env::temp_dir()].into_iter().chain(more.iter().cloned());
        let allowed = all.filter_map(|path| without_links(&std::path::absolute(path).ok()?).ok()).collect();
        Arc::new(Self { allowed, users: Mutex::default() })
    }

    /// The path is checked without its links, and then opened without following any. So a link that appears in between
    /// leads nowhere.
    pub(super) fn open(&self, named: &Path, creates: bool) -> Result<Source> {
        let shown = named.display();
        let failed = |error: io::Error| match error.kind() {
            ErrorKind::NotFound => Error::invalid(format!("bind source path does not exist: {shown}")),
            _ => Error::invalid(format!("Longshore cannot mount {shown}: {error}")),
        };
        let real = without_links(named).map_err(failed)?;
        if !self.allowed.iter().any(|directory| real.starts_with(directory)) {
            return Err(Error::invalid(format!(
                "Longshore does not mount {}, which is outside the working directory and TMPDIR; name a directory \
                 that holds it with `longshore docker --allow-mount DIR`, or copy the files with `docker cp`",
                real.display()
            )));
        }
        let tree = Tree::open(&real, Origin::Container, creates).map_err(failed)?;
        Ok(Source { named: named.to_owned(), real, tree: Arc::new(tree) })
    }
}

/// Resolves the part of an absolute path that exists, and appends the rest.
fn without_links(path: &Path) -> io::Result<PathBuf> {
    match (path.canonicalize(), path.parent(), path.components().next_back()) {
        (Err(error), Some(parent), Some(Component::Normal(name))) if error.kind() == ErrorKind::NotFound => {
            Ok(without_links(parent)?.join(name))
        }
        (resolved, ..) => resolved,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_source_must_lie_in_an_allowed_directory_after_its_links_are_resolved() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        let [allowed, outside] = ["allowed", "allowed-not"].map(|name| root.join(name));
        for path in [&allowed, &outside] {
            std::fs::create_dir(path).unwrap();
        }
        symlink(&outside, allowed.join("out")).unwrap();
        symlink(&allowed, outside.join("in")).unwrap();
        let sources = Sources { allowed: vec![allowed.clone()], users: Mutex::default() };
        let refusal = |path: &Path, creates| sources.open(path, creates).err().unwrap().to_string();

        assert_eq!(sources.open(&outside.join("in/new/deep"), true).unwrap().real, allowed.join("new/deep"));
        assert!(allowed.join("new/deep").is_dir());
        for path in [outside.join("new"), allowed.join("out/new"), allowed.join("../allowed-not/new")] {
            let expected = format!("Longshore does not mount {}/new, which is outside", outside.display());
            assert!(refusal(&path, true).starts_with(&expected), "{}", path.display());
        }
        assert!(!outside.join("new").exists());
        let missing = allowed.join("missing");
        assert_eq!(refusal(&missing, false), format!("bind source path does not exist: {}", missing.display()));
    }
}
