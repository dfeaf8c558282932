//! Finds what commands did to a container's files, in the directories of its overlay (`docs/internals/decisions/siblings.md`).
//!
//! [`mount`] finds these directories, [`entry`] reads one file in them, [`baseline`] notes the upper directory, and
//! [`diff`] compares it with that later.
//!
//! All of this only reads, follows no link, and requires that nothing runs in the container. Every error means the same:
//! the container cannot be reset.

mod baseline;
mod diff;
mod entry;
mod mount;

pub(crate) use self::baseline::Baseline;
pub(crate) use self::mount::Overlay;
pub use self::mount::sees_layers;
