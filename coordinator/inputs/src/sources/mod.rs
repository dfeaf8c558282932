//! Directories of a project that go into steps: [packed](pack) once, and named by their hash. The command line does
//! that with the user's own [`Directory`], the API with an uploaded [`archive`].
//!
//! A source directory is a [`tree`]: with the [`index`] of its last pack, only a [`delta`] is packed and stored.
//!
//! [`ignore_file`] excludes files, and [`docker_ignore`] excludes more from a build context. [`content`], [`git`] and
//! [`cache_files`] compute the hashes for cache keys; [`builds`] links images that are built from each other.
//! [`row_files`] reads the data files of `for_each`.

mod archive;
mod builds;
mod cache_files;
mod content;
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
mod tar_file;
mod tree;

pub use self::archive::{Archive, NotPacked, Uploaded};
pub use self::cache_files::hash as hash_files;
pub use self::directory::{Directory, Unfetched};
pub use self::error::SourceError;
pub use self::index::Indexes;
pub use self::pack::Packed;
pub use self::pipeline::Sources;
