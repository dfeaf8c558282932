//! Decides whether a cached snapshot can be brought up to date, and what must be written to update it (P36). The
//! coordinator and the worker call the same function, so they agree.

use std::collections::{BTreeMap, BTreeSet};

use super::layout::Layout;
use super::manifest::{Kind, MANIFEST_BYTES_MAX, Name, ancestors};
use super::survey::{Owner, Survey};
use crate::hashes::Blob;
use crate::job::Source;
use crate::process::blocking;

/// The changes that bring the sources in a snapshot up to date. Names are paths in the container.
#[derive(Debug)]
pub struct Update {
    /// Directories within `.git` that are deleted first. Their entire new content is in `written`.
    pub cleared: BTreeSet<Name>,
    /// The changed and new entries, each with the index of the source that has it.
    pub written: BTreeMap<Name, usize>,
    /// The owner that the written entries must get, keyed by the index of their source.
    pub owners: BTreeMap<usize, Owner>,
    /// The written entries need a later modification time than this, in seconds since the Unix epoch.
    pub built_at: u64,
    /// The first path outside `.git` that the snapshot's sources lack.
    added: Option<Name>,
}

/// Why a cached snapshot cannot be updated to new sources. In each case, the updated snapshot could differ from the
/// result of really running the step on those sources.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotUpdatable {
    /// A source file was deleted. Anything that was built from it would remain in the snapshot.
    #[error("{0} was deleted")]
    Deleted(String),
    /// A path is new. No build tool knows that it depends on the absence of a file, such as a header that would
    /// shadow another, or a fixture in a directory that a macro lists.
    #[error("{0} is new")]
    Added(String),
    /// An entry changed its type, or a link changed its target. Build tools could miss a changed link, because they
    /// follow it and see only the target's modification time, which may be old.
    #[error("{0} has another type, or is a link that leads elsewhere")]
    Replaced(String),
    /// Both the cached step and the new sources changed a path. The update would undo the step's work.
    #[error("both the cached step and the new sources changed {0}")]
    Conflict(String),
}

impl Update {
    /// Computes the update from two inputs, which it loads with `read`: the record of a snapshot's source files
    /// (`survey`), and the file lists of the new `sources`. The error is a human-readable message.
    pub async fn load<F>(survey: &Blob, sources: &[Source], read: impl Fn(Blob) -> F) -> Result<Self, String>
    where
        F: Future<Output = Result<Vec<u8>, String>>,
    {
        if survey.1 > MANIFEST_BYTES_MAX {
            return Err("the cached step has too many files".to_owned());
        }
        let survey = read(survey.clone()).await?;
        let layout = Layout::load(sources, read).await?;
        blocking(move || {
            let survey = Survey::decode(&survey).ok_or("the list of the cached sources is damaged")?;
            Self::between(&survey, &layout).map_err(|reason| reason.to_string())
        })
        .await
    }

    /// Checks that the updated snapshot is as good as a new run of the cached step. Only the coordinator asks this. A
    /// worker still writes new paths, because a coordinator before 0.5.0 may have counted the step as a hit.
    pub fn check_for_hit(&self) -> Result<(), NotUpdatable> {
        self.added.as_ref().map_or(Ok(()), |name| Err(NotUpdatable::Added(shown(name))))
    }

    /// Computes the changes that bring a snapshot's source files, recorded in `survey`, up to date with the new sources
    /// in `layout`.
    pub fn between(survey: &Survey, layout: &Layout) -> Result<Self, NotUpdatable> {
        let cleared = cleared_directories(survey, layout)?;
        let is_cleared = |name: &[u8]| !cleared.is_empty() && ancestors(name).any(|above| cleared.contains(above));
        // A change to Git's index is not a conflict. `git status` and `git describe --dirty` rewrite the index, only to
        // refresh the times in it.
        let is_index = |name: &[u8]| is_in_git(name) && name.ends_with(b"/index");
        if let Some(lost) = survey.touched.iter().find(|name| is_cleared(name) && !is_index(name)) {
            return Err(NotUpdatable::Conflict(shown(lost)));
        }
        let mut written = BTreeMap::new();
        let mut owners = BTreeMap::new();
        for (name, placed) in &layout.entries {
            match survey.given.0.get(name).filter(|_| !is_cleared(name)) {
                Some(old) if old.has_content_of(&placed.entry) => continue,
                Some(old) if old.kind != Kind::File || placed.entry.kind != Kind::File => {
                    return Err(NotUpdatable::Replaced(shown(name)));
                }
                Some(_) | None => {}
            }
            let is_touched = ancestors(name).any(|above| survey.touched.contains(above) && !is_index(above));
            let owner = survey.owners.get(&placed.source).filter(|_| !is_touched);
            owners.insert(placed.source, *owner.ok_or_else(|| NotUpdatable::Conflict(shown(name)))?);
            written.insert(name.clone(), placed.source);
        }
        let is_inside_git = |name: &[u8]| ancestors(name).nth(1).is_some_and(is_in_git);
        let added = written.keys().find(|name| !survey.given.0.contains_key(*name) && !is_inside_git(name)).cloned();
        Ok(Self { cleared, written, owners, built_at: survey.built_at, added })
    }
}

/// The directories within `.git` that must be replaced because a file in them was deleted. A deletion outside `.git` is
/// an error. Deletions inside `.git` are allowed because nothing is built from Git's own files, and because each fetch
/// renames the pack files.
fn cleared_directories(survey: &Survey, layout: &Layout) -> Result<BTreeSet<Name>, NotUpdatable> {
    let mut cleared = BTreeSet::new();
    for deleted in survey.given.0.keys().filter(|name| !layout.entries.contains_key(*name)) {
        let directory = ancestors(deleted).find(|above| layout.entries.contains_key(*above));
        let directory = directory.filter(|directory| is_in_git(directory));
        cleared.insert(directory.ok_or_else(|| NotUpdatable::Deleted(shown(deleted)))?);
    }
    let outermost = cleared.iter().filter(|name| !ancestors(name).skip(1).any(|above| cleared.contains(above)));
    Ok(outermost.map(|name| name.to_vec()).collect())
}

fn is_in_git(name: &[u8]) -> bool {
    name.split(|byte| *byte == b'/').any(|part| part == b".git")
}

/// Formats a path for a message: without control characters, and short enough for a journal entry.
fn shown(name: &[u8]) -> String {
    const CHARS_MAX: usize = 300;
    std::iter::once('/').chain(String::from_utf8_lossy(name).escape_debug().take(CHARS_MAX)).collect()
}
