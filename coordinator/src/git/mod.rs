//! Copies of repositories on the coordinator's disk, kept by the program `git` (`docs/internals/decisions/repositories.md`).
//!
//! * an [`address`] says where a repository is, and which others are on the same forge;
//! * a [`mirror`] has its commits, and answers questions about them;
//! * a [`tree`] has the [`files`] of one commit, with its [`submodules`];
//! * [`command`] runs `git`, without anybody's settings and within limits.

mod address;
mod command;
mod files;
mod mirror;
mod submodules;
mod tree;

pub(crate) use self::address::Address;
pub(crate) use self::command::{GitError, Remote};
pub(crate) use self::mirror::{Commit, Mirror, Refs, advertised, default_branch};
pub(crate) use self::tree::{Tree, Wanted};

/// Whether a text is the whole id of an object.
pub(crate) fn is_object_id(text: &str) -> bool {
    text.len() == 40 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}
