//! A cached snapshot may contain the source files of an earlier run. These types tell a worker how to update those
//! files to the current run's version (P36).

use serde::{Deserialize, Serialize};

use crate::hashes::{Blob, BlobHash};
use crate::job::Source;

/// Tells a worker how to update the source files in a cached snapshot. A job has this feature only if its step is
/// cached by `key` or `files`, or inherits its files from such a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TrackedSources {
    /// The sources of the step's ancestors in this run, oldest first.
    pub inherited: Vec<Source>,
    /// Set if the parent's snapshot was made with different sources than this run has. The blob
    /// [lists the source files](crate::sources::Survey) in that snapshot. The worker first updates those files to match
    /// `inherited`, and then adds the step's own sources.
    pub update: Option<Blob>,
    /// Whether other steps or rows need the same update.
    pub has_siblings: bool,
    /// The source updates that were applied to ancestors' snapshots, where this step's own sources overwrite the same
    /// paths. The worker needs them so that copying the sources does not reset an updated file to its old modification
    /// time.
    pub overwritten: Vec<EarlierUpdate>,
    /// Whether the parent step used `only_files`, and so saw only some of the source files. The parent might have
    /// compiled stubs in place of the missing files. To make build tools recompile, the sources that the parent's
    /// snapshot lacks must get newer timestamps than anything in it.
    pub completes_parent: bool,
    /// Whether the worker records the state of the source files after the command, so that later runs can update them.
    pub survey: bool,
}

/// An ancestor step whose cached snapshot had outdated source files, and so needed an update.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierUpdate {
    /// The record of the source files in the ancestor's snapshot.
    pub survey: Blob,
    /// How many entries at the start of [`TrackedSources::inherited`] apply to this ancestor.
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
