//! Copies of repositories on the coordinator's disk, kept by the program `git` (`docs/internals/decisions/repositories.md`).
//!
//! * an [`address`] says where a repository is, and which others are on the same forge;
//! * a [`mirror`] has its commits, and answers questions about them. After [`damage`] it is fetched again;
//! * a [`tree`] is the checkout of one commit. It takes the [`listing`] of the commit and of its [`submodules`], finds the
//!   [`files`] whose blob or [`attributes`] differ, writes them through an [`index`], and adds [`lfs`] and [`history`];
//! * [`command`] runs `git`, without anybody's settings, within limits, and with our [`certificates`].

mod address;
mod attributes;
mod certificates;
mod command;
mod damage;
mod files;
mod history;
mod index;
mod lfs;
mod listing;
mod mirror;
mod submodules;
mod tree;

pub use self::address::Address;
pub use self::command::{GitError, Remote};
pub use self::history::History;
pub use self::listing::Size;
pub(crate) use self::mirror::advertised;
pub use self::mirror::{Commit, Mirror, Refs, default_branch};
pub use self::submodules::SubmoduleAccess;
pub use self::tree::{CheckedOut, Tree, Wanted};

/// Whether a text is the whole id of an object, in SHA-1 or SHA-256.
pub fn is_object_id(text: &str) -> bool {
    matches!(text.len(), 40 | 64) && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}
