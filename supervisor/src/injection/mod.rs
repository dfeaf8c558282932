//! The rules for unpacking a tar into a container (see `docs/containers.md`), and their error messages.
//!
//! The supervisor applies these rules when it unpacks. Where a container has no supervisor, the worker rewrites the tar
//! by the same rules and the Engine unpacks it.
//!
//! [`check_target`] validates the target directory, and [`each_entry`] validates the tar's entries. A [`Walk`] resolves
//! a directory's path one component at a time, while its caller does the file system lookups.

mod entry;
mod error;
mod walk;

pub use entry::{ATTRIBUTE_RECORD, Entry, Kind, check_target, each_entry};
pub use error::{InjectError, Refusal};
pub use walk::{Walk, WalkError};
