//! The output files of a step.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Some of the files that a step handed out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutputFileList {
    /// In the order of their tar.
    pub files: Vec<OutputFile>,
    /// The `cursor` of the next page, if there is one.
    pub next_cursor: Option<String>,
}

/// A file or a link among the outputs of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutputFile {
    /// Its name among them.
    pub path: String,
    /// Its size.
    pub bytes: u64,
    /// Where it points, if it is a symbolic link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// Where its content begins in the tar.
    #[serde(skip)]
    pub offset: u64,
}
