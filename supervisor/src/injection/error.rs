//! The reasons why files were not injected, with error messages for the step's author.

use std::io;
use std::path::PathBuf;

use super::walk::{WalkError, absolute};
use crate::wire::{Fault, InjectFailed};

/// Why unpacking a tar into a container failed. Some files may have been written.
#[derive(Debug, thiserror::Error)]
pub enum InjectError {
    /// The bytes cannot be read, or are not a complete tar.
    #[error("{0}")]
    Input(io::Error),
    /// Files cannot be injected at the target path.
    #[error("the target {target:?} {why}")]
    Target {
        /// The target, as it was given.
        target: String,
        /// Why the target is refused.
        why: Refusal,
    },
    /// The tar has an entry that is not allowed.
    #[error("the entry {entry:?} {why}")]
    Entry {
        /// The entry's name in the tar.
        entry: String,
        /// Why the entry is refused.
        why: Refusal,
    },
    /// The container could not take the files: its disk is full, say.
    #[error("{0}")]
    Container(io::Error),
}

/// Why a target or an entry is refused.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// A target must begin with `/`.
    #[error("is not absolute")]
    NotAbsolute,
    /// The target path contains `..`, which is not allowed.
    #[error("contains '..'")]
    ParentDir,
    /// An entry's name is absolute, or has `..`.
    #[error("leads out of the target")]
    LeadsOut,
    /// The entry's name is empty. That is allowed only for the directory entry that stands for the target itself.
    #[error("has no name")]
    NoName,
    /// The path is longer than the kernel allows.
    #[error("has too long a name")]
    LongName,
    /// The name contains a zero byte.
    #[error("has a zero byte in its name")]
    ZeroByte,
    /// The entry is a device node, which steps are not allowed to have.
    #[error("is a device")]
    Device,
    /// The entry has a type that does not occur in a source directory.
    #[error("is of an unknown kind")]
    UnknownKind,
    /// A link, symbolic or hard, without a target.
    #[error("is a link to nothing")]
    EmptyLink,
    /// A hard link points outside the target directory.
    #[error("is a hard link out of the target")]
    HardLinkOut,
    /// A hard link names something that is not there, or cannot be linked.
    #[error("is a hard link, but not to a file in the target")]
    HardLinkToNoFile,
    /// The parent directory of a hard link's target cannot be resolved.
    #[error("is a hard link to nothing: {0}")]
    HardLinkToNothing(WalkError),
    /// A link would replace a non-empty directory of the image, which might contain the image's shell.
    #[error("is a link, but {} is a non-empty directory", absolute(.0))]
    ReplacesDirectory(PathBuf),
    /// The directory of the entry or target cannot be resolved.
    #[error("cannot be created: {0}")]
    NoDirectory(WalkError),
}

impl InjectError {
    /// Returns the error for a target that does not resolve to a directory.
    pub fn no_target(target: &str, error: WalkError) -> Self {
        match error {
            WalkError::Io(error) => Self::Container(io::Error::new(error.kind(), format!("{target}: {error}"))),
            error => Self::Target { target: target.to_owned(), why: Refusal::NoDirectory(error) },
        }
    }
}

impl From<InjectError> for InjectFailed {
    fn from(error: InjectError) -> Self {
        let fault = match error {
            InjectError::Input(_) => Fault::Input,
            InjectError::Target { .. } | InjectError::Entry { .. } => Fault::Request,
            InjectError::Container(_) => Fault::Container,
        };
        Self { reason: error.to_string(), fault }
    }
}
