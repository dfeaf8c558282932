//! What a job needs in order to update a cached snapshot to the sources of the job's own run (P36).

use serde::{Deserialize, Serialize};

use crate::hashes::{Blob, BlobHash};
use crate::job::Source;

/// Tells a worker how to update sources. Present only in the jobs of a step that is cached by `key` or `files`, and of
/// the steps that continue with its files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TrackedSources {
    /// The sources of the step's ancestors in this run, oldest first.
    pub inherited: Vec<Source>,
    /// The [survey](crate::sources::Survey) (the record of source files) of the parent's snapshot, if that snapshot was
    /// made with different sources. The worker updates the files to `inherited` before it adds the step's own sources.
    pub update: Option<Blob>,
    /// Whether other steps or rows need the same update.
    pub has_siblings: bool,
    /// Earlier updates that the step's own sources are copied on top of. The copy must not reset an updated file to its
    /// old modification time.
    pub overwritten: Vec<EarlierUpdate>,
    /// Whether the parent had `only_files`. The parent might have compiled stub files in place of the other sources, so
    /// the step's own sources must look newer than anything in the parent's snapshot.
    pub completes_parent: bool,
    /// Whether the worker records the state of the source files after the command, so that later runs can update them.
    pub survey: bool,
}

/// An ancestor whose cached snapshot was made with other sources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierUpdate {
    /// The record of the source files in the ancestor's snapshot.
    pub survey: Blob,
    /// How many of the [inherited](TrackedSources::inherited) sources the ancestor sees.
    pub sources: usize,
}

impl TrackedSources {
    /// Whether a worker that ignored these fields would give the step wrong files. Ignoring `survey` causes only a
    /// later cache miss.
    pub fn changes_files(&self) -> bool {
        self.update.is_some() || !self.overwritten.is_empty() || self.completes_parent
    }

    /// The blobs that a worker may read to track and update the sources.
    pub fn blobs(&self) -> impl Iterator<Item = &BlobHash> {
        let surveys = self.update.iter().chain(self.overwritten.iter().map(|earlier| &earlier.survey));
        self.inherited.iter().flat_map(Source::blobs).chain(surveys.map(|(hash, _)| hash))
    }
}
