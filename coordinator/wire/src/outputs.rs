//! The output files of a step.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One page of a step's output files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutputFileList {
    /// The files, in the order of the outputs' tar archive.
    pub files: Vec<OutputFile>,
    /// The `cursor` of the next page, if there is one.
    pub next_cursor: Option<String>,
}

/// A file or a link among the outputs of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutputFile {
    /// The file's path within the outputs.
    pub path: String,
    /// The file's size.
    pub bytes: u64,
    /// The link's target, if the file is a symbolic link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// The offset of the file's content in the tar archive.
    #[serde(skip)]
    pub offset: u64,
}
