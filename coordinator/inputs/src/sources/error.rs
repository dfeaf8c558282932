//! The errors from packing a source directory. All of them are treated as bad input from the user.

use std::io;
use std::path::PathBuf;

use longshore_protocol::StepName;

use super::directory::{Directory, IGNORE_FILE};
use super::ignore_file::{IgnoreFileError, rule_for};

/// Why the directories of a pipeline cannot be packed.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each has its message")]
pub enum SourceError {
    #[error("the source directory {} does not exist", path.display())]
    Missing { path: PathBuf },
    #[error("the source {} is not a directory", path.display())]
    NotADirectory { path: PathBuf },
    #[error("{} cannot be read: {error}", path.display())]
    Unreadable { path: PathBuf, source_dir: PathBuf, error: io::Error },
    #[error("{} became shorter each time it was read", path.display())]
    Shrinking { path: PathBuf, source_dir: PathBuf },
    #[error("step `{step}`: `{pattern}` in `cache.files`: {reason}")]
    CacheFiles { step: StepName, pattern: String, reason: String },
    #[error("the source directory {} has `files: git`, but {reason}", path.display())]
    Git { path: PathBuf, reason: String },
    #[error("the Dockerfile {} does not exist", path.display())]
    NoDockerfile { path: PathBuf },
    #[error("the image of `{build}` cannot be based on the built image `{base}`: {reason}")]
    Base { build: String, base: String, reason: String },
    #[error("{}: {reason}", path.display())]
    DockerIgnore { path: PathBuf, reason: String },
    #[error("{0}")]
    Rows(String),
    #[error(transparent)]
    IgnoreFile(#[from] IgnoreFileError),
    #[error("the pack cannot be written to {}: {error}", dir.display())]
    Write { dir: PathBuf, error: io::Error },
}

impl SourceError {
    /// Suggests the line for an ignore file that would exclude the offending path.
    pub fn hint(&self) -> Option<String> {
        let (Self::Unreadable { path, source_dir, .. } | Self::Shrinking { path, source_dir }) = self else {
            return None;
        };
        let name = path.strip_prefix(source_dir).ok().filter(|name| !name.as_os_str().is_empty())?;
        let ignore_file = source_dir.join(IGNORE_FILE);
        Some(format!("to leave it out, write `{}` into {}", rule_for(name), ignore_file.display()))
    }
}

/// The error for a failed write to the scratch directory.
pub(super) fn in_scratch(base: &Directory, error: io::Error) -> SourceError {
    SourceError::Write { dir: base.scratch().to_owned(), error }
}
