//! What a step hands out, and the inputs that other steps get of it.

use std::collections::BTreeMap;
use std::ops::Not;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::reports::TestReport;
use crate::hashes::{Blob, BlobHash};
use crate::ids::StepName;

/// The directory among a step's outputs that has the logs of its services.
pub const SERVICE_LOGS_DIR: &str = ".services";

/// Files that another step handed out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Input {
    /// That step, for messages.
    pub from: StepName,
    /// Its outputs.
    pub files: OutputFiles,
    /// The file or directory among them; empty for all.
    pub path: String,
    /// The directory in the container that receives the file, or the directory's content.
    pub target: String,
    /// Whether `path` may be missing, because that step did not pass.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub optional: bool,
}

/// What an attempt handed out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Outputs {
    /// Its files. They are in the blob store before this is reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files: Option<OutputFiles>,
    /// Its values, at most [`VALUES_BYTES_MAX`](super::VALUES_BYTES_MAX).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub values: BTreeMap<String, String>,
    /// The blob with its summary: Markdown in UTF-8, from at most [`SUMMARY_BYTES_MAX`](super::SUMMARY_BYTES_MAX) that the command wrote.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub summary: Option<BlobHash>,
    /// What its test reports say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tests: Option<TestReport>,
    /// The [survey](crate::sources::Survey) of the sources in its cached snapshot. The API does not show it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub survey: Option<Blob>,
}

impl Outputs {
    /// The blobs that it names.
    pub fn blobs(&self) -> impl Iterator<Item = &BlobHash> {
        let files = self.files.iter().map(|files| &files.blob);
        let tests = self.tests.iter().map(|tests| &tests.blob);
        files.chain(&self.summary).chain(tests).chain(self.survey.iter().map(|(hash, _)| hash))
    }
}

/// A tar without times and owners, so that equal files have the same hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutputFiles {
    /// Its name in the blob store.
    pub blob: BlobHash,
    /// Its size.
    pub bytes: u64,
    /// How many files and links it has.
    pub files: u64,
}
