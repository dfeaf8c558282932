//! Which files may be injected into a container, as a tar: the rules of `docs/containers.md`, and the error messages.
//!
//! The supervisor applies these rules when it unpacks. Where a container has no supervisor, the worker rewrites the tar
//! by the same rules and the Engine unpacks it.
//!
//! [`check_target`] checks the directory, [`each_entry`] what goes into it. A [`Walk`] follows the names and links that
//! lead to a directory; its caller looks each name up.

mod entry;
mod error;
mod walk;

pub use entry::{ATTRIBUTE_RECORD, Entry, Kind, check_target, each_entry};
pub use error::{InjectError, Refusal};
pub use walk::{Walk, WalkError};
