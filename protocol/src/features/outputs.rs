//! The outputs of a step, and the inputs that other steps take from them.

use std::collections::BTreeMap;
use std::ops::Not;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::reports::TestReport;
use crate::hashes::{Blob, BlobHash};
use crate::ids::StepName;

/// The directory among a step's outputs that has the logs of its services.
pub const SERVICE_LOGS_DIR: &str = ".services";

/// Output files of another step that this step receives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Input {
    /// The step that produced the files, for use in messages.
    pub from: StepName,
    /// The output files of the producing step.
    pub files: OutputFiles,
    /// The path of the file or directory to copy, within the producing step's outputs. An empty path selects all
    /// outputs.
    pub path: String,
    /// The directory in the container that receives the file, or the directory's content.
    pub target: String,
    /// Whether `path` may be missing, because the producing step did not pass.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub optional: bool,
}

/// The outputs of an attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Outputs {
    /// The attempt's output files. The worker uploads them to the blob store before it reports the result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files: Option<OutputFiles>,
    /// The key-value pairs that the command wrote to `$LONGSHORE_OUTPUT`. Their total size is at most
    /// [`VALUES_BYTES_MAX`](super::VALUES_BYTES_MAX).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub values: BTreeMap<String, String>,
    /// The blob with the attempt's summary: UTF-8 Markdown, made from at most
    /// [`SUMMARY_BYTES_MAX`](super::SUMMARY_BYTES_MAX) bytes that the command wrote.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub summary: Option<BlobHash>,
    /// What the attempt's test reports say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tests: Option<TestReport>,
    /// The [survey](crate::sources::Survey) of the attempt's cached snapshot: the record of which source files it has,
    /// and which paths the step changed. The API does not show this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub survey: Option<Blob>,
}

impl Outputs {
    /// The blobs that the outputs refer to.
    pub fn blobs(&self) -> impl Iterator<Item = &BlobHash> {
        let files = self.files.iter().map(|files| &files.blob);
        let tests = self.tests.iter().map(|tests| &tests.blob);
        files.chain(&self.summary).chain(tests).chain(self.survey.iter().map(|(hash, _)| hash))
    }
}

/// A tar without timestamps and owners, so that equal files have the same hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutputFiles {
    /// The tar's name in the blob store.
    pub blob: BlobHash,
    /// The tar's size.
    pub bytes: u64,
    /// How many files and links the tar has.
    pub files: u64,
}
