//! The values that the submitter provides to templates from outside the pipeline file.

use std::fmt;
use std::sync::Arc;

use longshore_protocol::{BlobHash, RunId};

use crate::triggers::Event;

/// Information about the run being submitted, which templates in the pipeline file can use.
#[derive(Clone, Debug, Default)]
pub struct Submission {
    /// The run's id. `None` if the file is only being inspected.
    pub run: Option<RunId>,
    /// The run's name, if it differs from the pipeline's name.
    pub name: Option<String>,
    /// The values of parameters, as they were typed. If a name occurs twice, the last value wins.
    pub parameters: Vec<(String, String)>,
    /// The flag that the submitter types before `NAME=VALUE`, for use in error messages. `None` means `--set `.
    pub parameter_flag: Option<&'static str>,
    /// The event that started the run.
    pub event: Event,
    /// The directory of the file, if it has one.
    pub checkout: Option<Arc<dyn Checkout>>,
}

/// The directory of a pipeline file. It is queried only for values that templates use, and only once for each. Errors
/// are human-readable messages.
pub trait Checkout: fmt::Debug + Send + Sync {
    /// The directory's Git commit, branch and tag.
    fn git(&self) -> Result<Git, String>;

    /// The hash of the files that match a pattern, as for `cache.files`.
    fn hash(&self, pattern: &str) -> Result<BlobHash, String>;

    /// The text of a file within the directory, for `include`.
    fn text(&self, path: &str) -> Result<String, String>;
}

/// The state of a git repository.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Git {
    /// The id of `HEAD`.
    pub commit: String,
    /// The current branch. Empty if no branch is checked out.
    pub branch: String,
    /// A tag of the commit; empty if it has none.
    pub tag: String,
}
