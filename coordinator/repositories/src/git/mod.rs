//! Copies of repositories on the coordinator's disk, managed with the program `git`
//! (`docs/internals/decisions/repositories.md`).
//!
//! * an [`address`] says where a repository is, and which others are on the same Git host;
//! * a [`mirror`] is a bare copy of a repository, which is fetched again after [`damage`];
//! * a [`tree`] is the checkout of one commit. It takes the [`listing`] of the commit and of its [`submodules`], finds
//!   the [`files`] whose blob or [`attributes`] differ, writes them through an [`index`], and adds [`lfs`] and
//!   [`history`];
//! * [`command`] runs `git` with resource limits, with our [`certificates`] and without any user's configuration, and
//!   [`output`] returns the result.

mod address;
mod attributes;
mod certificates;
mod cleanup;
mod command;
mod damage;
mod files;
mod history;
mod index;
mod lfs;
mod listing;
mod log;
mod mirror;
mod output;
mod submodules;
#[cfg(test)]
mod tests;
mod tree;

pub use self::address::Address;
pub use self::cleanup::remove_directory;
pub use self::command::{GitError, Remote};
pub use self::history::History;
pub use self::listing::Size;
pub(crate) use self::mirror::advertised;
pub use self::mirror::{Commit, Mirror, Refs, default_branch, is_object_id};
pub use self::submodules::SubmoduleAccess;
pub use self::tree::{CheckedOut, Tree, Wanted};
