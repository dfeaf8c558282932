//! Snapshots: images that are committed from steps' containers, named `longshore/…`.
//!
//! 1. [`commit`] makes them, after a [`check`] of the container's files, with the image's own [`config`], within a
//!    [`time_limit`], as a [`draft`] until they are on the disk;
//! 2. [`flatten`] merges the layers into one when there are too many, using a [`sieve`] for tars;
//! 3. [`remove`] removes them, also those that a container still uses;
//! 4. [`listing`] knows which there are, and [`usage`] when they were used;
//! 5. [`stored`] finds those that are [stacks](crate::stacks) instead of images.

mod check;
mod commit;
mod config;
mod draft;
mod flatten;
mod listing;
mod remove;
mod sieve;
mod stored;
mod time_limit;
mod usage;

pub(crate) use self::check::{assess, check_holes, check_names};
pub(crate) use self::draft::Reach;
pub(crate) use self::flatten::{LAYERS_MAX, is_needed as needs_flattening};
pub(crate) use self::remove::Snapshots;
pub(crate) use self::stored::{has_form, is_stack, reference_of};
