//! Decides which files of a source directory a step gets, by the source's key `files`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use longshore_pipeline::{SourceDir, SourceFiles};

use super::directory::Directory;
use super::error::SourceError;
use super::work_tree::{GitFiles, is_of_git};

/// A source directory, and which of its files are wanted.
#[derive(Clone, Debug)]
pub(super) struct Selection {
    /// The directory's canonical path.
    pub(super) dir: PathBuf,
    /// The files that Git counts as the project's. `None` if all files are wanted.
    listed: Option<Arc<GitFiles>>,
}

/// Equal for two selections with the same files.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SelectionKey {
    pub(super) dir: PathBuf,
    is_by_git: bool,
}

/// Remembers Git's list for each directory, so that all steps of a run and their cache keys use the same list.
#[derive(Debug, Default)]
pub(super) struct Selections(BTreeMap<PathBuf, Arc<GitFiles>>);

impl Selections {
    pub(super) fn of(&mut self, base: &Directory, source: &SourceDir) -> Result<Selection, SourceError> {
        let dir = real_directory(base, &source.path)?;
        // A checkout has only committed files, and an archive has only those that its sender chose.
        if source.files == SourceFiles::All || base.is_bounded() {
            return Ok(Selection { dir, listed: None });
        }
        if !self.0.contains_key(&dir) {
            let listed = list(base, &dir).map_err(|reason| SourceError::Git { path: dir.clone(), reason })?;
            self.0.insert(dir.clone(), Arc::new(listed));
        }
        Ok(Selection { listed: self.0.get(&dir).cloned(), dir })
    }
}

/// Resolves the symbolic links in the path of a source directory or build context. Links inside such a directory are
/// never followed.
pub(super) fn real_directory(base: &Directory, path: &str) -> Result<PathBuf, SourceError> {
    let path = base.path().join(path);
    match base.follow(&path) {
        Ok(real) if real.is_dir() => Ok(real),
        Ok(_) => Err(SourceError::NotADirectory { path }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(SourceError::Missing { path }),
        Err(error) => Err(SourceError::Unreadable { source_dir: path.clone(), path, error }),
    }
}

fn list(base: &Directory, dir: &Path) -> Result<GitFiles, String> {
    let listed = GitFiles::of_project(dir, base.scratch())?;
    let is_content = |entry: io::Result<std::fs::DirEntry>| entry.is_ok_and(|entry| entry.file_name() != ".git");
    if listed.is_empty() && dir.read_dir().is_ok_and(|mut entries| entries.any(is_content)) {
        return Err("Git ignores all that is in it".to_owned());
    }
    Ok(listed)
}

impl Selection {
    /// Whether the entry at a canonical path below the directory is wanted. Git's own files always are.
    pub(super) fn has(&self, path: &Path) -> bool {
        self.listed.as_ref().is_none_or(|listed| listed.has(path) || path == self.dir || is_of_git(path, &self.dir))
    }

    /// Whether Git decides which files are wanted.
    pub(super) fn is_by_git(&self) -> bool {
        self.listed.is_some()
    }

    pub(super) fn key(&self) -> SelectionKey {
        SelectionKey { dir: self.dir.clone(), is_by_git: self.is_by_git() }
    }
}

#[cfg(test)]
#[path = "selection_tests.rs"]
mod tests;
