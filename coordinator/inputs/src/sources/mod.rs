//! Prepares the project directories that are copied into steps. Each is [packed](pack) into a tar once, and named by
//! its hash. The command line packs the user's own [`Directory`], and the API packs an uploaded [`archive`].
//!
//! [`tree`] packs one source directory. If an [`index`] records how the directory was last packed, only a [`delta`]
//! with the changes is packed and stored.
//!
//! A [`selection`] limits a source to the files that Git lists in the [`work_tree`]. [`ignore_file`] excludes files,
//! with [`brackets`] as in Git, except for tracked files that only its [`copied_lines`] match. [`docker_ignore`]
//! excludes more from a build context. [`content`], [`git`] and [`cache_files`] compute the hashes for cache keys;
//! [`builds`] links images that are built from each other.
//! [`row_files`] reads the data files of `for_each`.

mod archive;
mod brackets;
mod builds;
mod cache_files;
mod content;
mod copied_lines;
mod delta;
mod directory;
mod docker_ignore;
mod error;
mod git;
mod ignore_file;
mod index;
mod pack;
mod pipeline;
mod row_files;
mod selection;
mod tar_file;
#[cfg(test)]
mod test_project;
mod tree;
mod walk;
mod work_tree;

pub use self::archive::{Archive, NotPacked, Uploaded};
pub use self::cache_files::hash as hash_files;
pub use self::directory::{CommitLog, Directory, IGNORE_FILE, Unfetched};
pub use self::error::SourceError;
pub use self::ignore_file::check_not_ignored;
pub use self::index::Indexes;
pub use self::pack::{Packed, pack_path};
pub use self::pipeline::Sources;
pub use self::work_tree::git as git_command;
