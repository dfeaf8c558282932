//! What templates know beyond the file: the submitter says it.

use std::fmt;
use std::sync::Arc;

use longshore_protocol::{BlobHash, RunId};

use crate::triggers::Event;

/// The run that a file is read for.
#[derive(Clone, Debug, Default)]
pub struct Submission {
    /// Its id. `None` if the file is only looked at.
    pub run: Option<RunId>,
    /// Its name, if that is not the pipeline's.
    pub name: Option<String>,
    /// The values of parameters, as they were typed. Of two with one name the last counts.
    pub parameters: Vec<(String, String)>,
    /// What the submitter writes before `NAME=VALUE`, for messages. `None`: `--set `.
    pub parameter_flag: Option<&'static str>,
    /// What has started it.
    pub event: Event,
    /// The directory of the file, if it has one.
    pub checkout: Option<Arc<dyn Checkout>>,
}

/// The directory of a pipeline file. It is only asked what templates use, and once. Errors are for people.
pub trait Checkout: fmt::Debug + Send + Sync {
    /// What git says about it.
    fn git(&self) -> Result<Git, String>;

    /// The hash of the files that match a pattern, as for `cache.files`.
    fn hash(&self, pattern: &str) -> Result<BlobHash, String>;

    /// The text of a file within it, for `include`.
    fn text(&self, path: &str) -> Result<String, String>;
}

/// The state of a git repository.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Git {
    /// The id of `HEAD`.
    pub commit: String,
    /// Empty if no branch is checked out.
    pub branch: String,
    /// A tag of the commit; empty if it has none.
    pub tag: String,
}
