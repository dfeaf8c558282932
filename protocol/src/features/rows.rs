//! How one row of a data set is passed to the command that processes it, and how a worker says that a problem is the
//! row's own.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::builds::Build;
use super::outputs::Input;
use super::sources::TrackedSources;
use crate::hashes::BlobHash;
use crate::job::{Base, Source};
use crate::pull::ImageRules;

/// The maximum size of a data set row that is stored inline, in job messages and in the journal while the row is in
/// progress. A larger row is passed to the job as an input file.
pub const ROW_BYTES_MAX: usize = 1024 * 1024;

/// The variable with the path of the file that has the row as JSON.
pub const ROW_VARIABLE: &str = "LONGSHORE_ROW";

/// The variable with the row's key.
pub const ROW_KEY_VARIABLE: &str = "LONGSHORE_ROW_KEY";

/// The environment variable that says which repetition this is, when a row is run several times.
pub const REPEAT_VARIABLE: &str = "LONGSHORE_REPEAT";

/// The name of the output value that a row's command writes to report that the row could not be scored. The value's
/// text gives the reason.
pub const UNSCORED_VALUE: &str = "unscored";

/// The data set row that a job processes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Row {
    /// The row's key, which is unique among the rows of its step.
    pub key: String,
    /// Which repetition of the row this is, counted from 1.
    pub repeat: u32,
    /// The row: a JSON object on one line, at most [`ROW_BYTES_MAX`].
    pub json: String,
    /// Whether the row must start from the parent step's snapshot, even if the parent's container is available. The
    /// other rows start from the snapshot, and all rows should see the same conditions. A command can tell the
    /// difference: a snapshot's files have different inodes and timestamps, and its directories cannot be renamed.
    /// Coordinators have set this field since 0.4.0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub from_snapshot: bool,
}

/// How far a row is to blame for an attempt that could not start, or could not finish (P37). Added in format 13.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RowFault {
    /// The step did not start on its parent's files, and there is no evidence against the fleet. The pipeline may be
    /// wrong too, so a control has to decide.
    Possible,
    /// The row counts as failed.
    Certain,
}

/// Describes the files from before a row's code ran. A step that fails to start on the row's files again is started on
/// these, which shows whether the row or the pipeline is at fault (P37).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StartControl {
    /// What the row's first step started from.
    pub base: Base,
    /// How the image of that step is built, if it is not pulled.
    pub build: Option<Box<Build>>,
    /// How the worker gets that image.
    pub images: ImageRules,
    /// What was copied in for each step of the row, from the first step to the one that did not start.
    pub copies: Vec<StepCopies>,
}

/// The files that a step gets from outside its row.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StepCopies {
    /// The user who owns the files.
    pub user: Option<String>,
    /// The step's sources.
    pub sources: Vec<Source>,
    /// How the step updates the sources of a cached parent.
    pub tracked_sources: Option<Box<TrackedSources>>,
    /// The step's inputs from steps outside the row.
    pub inputs: Vec<Input>,
    /// The targets of the step's inputs from the row itself. They are created, and stay empty.
    pub empty_targets: Vec<String>,
}

impl StartControl {
    /// The blobs that a worker reads for the control.
    pub fn blobs(&self) -> impl Iterator<Item = &BlobHash> {
        let builds = self.build.iter().flat_map(|build| build.with_parents());
        let contexts = builds.filter_map(|build| Some(&build.blob.as_ref()?.0));
        let sources = self.copies.iter().flat_map(|copies| &copies.sources).flat_map(Source::blobs);
        let tracked = self.copies.iter().flat_map(|copies| &copies.tracked_sources).flat_map(|it| it.blobs());
        let inputs = self.copies.iter().flat_map(|copies| &copies.inputs).map(|input| &input.files.blob);
        contexts.chain(sources).chain(tracked).chain(inputs)
    }
}
