//! What a job needs so that cached snapshots have the sources of its own run (P36).

use serde::{Deserialize, Serialize};

use crate::hashes::{Blob, BlobHash};
use crate::job::Source;

/// Only in the jobs of a step that is cached by `key` or `files`, and of the steps that continue with its files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TrackedSources {
    /// The sources of the step's ancestors in this run, oldest first.
    pub inherited: Vec<Source>,
    /// Set if the parent's snapshot was made with other sources: its [survey](crate::sources::Survey). The worker updates
    /// the files to `inherited` before it adds the step's own sources.
    pub update: Option<Blob>,
    /// Whether other steps or rows need the same update.
    pub has_siblings: bool,
    /// The updates that the step's own sources are copied over. Those must not give an updated file its old time back.
    pub overwritten: Vec<EarlierUpdate>,
    /// Whether the parent had `only_files`. It may have built stand-ins for the other sources, so the step's own sources
    /// must look newer than anything in its snapshot.
    pub completes_parent: bool,
    /// Whether the worker surveys the sources after the command, so that later runs can update them.
    pub survey: bool,
}

/// An ancestor whose cached snapshot was made with other sources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierUpdate {
    /// The survey of that snapshot.
    pub survey: Blob,
    /// How many of the [inherited](TrackedSources::inherited) sources the ancestor sees.
    pub sources: usize,
}

impl TrackedSources {
    /// Whether a worker that ignored these fields would give the step wrong files. A missing survey only causes a later miss.
    pub fn changes_files(&self) -> bool {
        self.update.is_some() || !self.overwritten.is_empty() || self.completes_parent
    }

    /// The blobs that a worker may read for it.
    pub fn blobs(&self) -> impl Iterator<Item = &BlobHash> {
        let surveys = self.update.iter().chain(self.overwritten.iter().map(|earlier| &earlier.survey));
        self.inherited.iter().flat_map(Source::blobs).chain(surveys.map(|(hash, _)| hash))
    }
}
