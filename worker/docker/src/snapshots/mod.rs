//! Snapshots: images that are committed from steps' containers, named `longshore/…`.
//!
//! 1. [`commit`] makes them, after a [`check`] of the container's files, with the image's own [`config`], within a
//!    [`time_limit`], as a [`draft`] until they are on the disk;
//! 2. [`flatten`] merges the layers into one when there are too many, using a [`sieve`] for tars;
//! 3. [`remove`] removes them, also those that a container still uses;
//! 4. [`listing`] knows which there are, and [`usage`] when they were used;
//! 5. [`placeholders`] holds what [`exchange`](crate::exchange) has prepared for each container.

mod check;
mod commit;
mod config;
mod draft;
mod flatten;
mod listing;
mod placeholders;
mod remove;
mod sieve;
mod time_limit;
mod usage;

pub(crate) use self::check::{check_holes, check_names};
pub(crate) use self::commit::{check_engines_root, check_idle};
pub(crate) use self::draft::Reach;
pub(crate) use self::flatten::is_needed as needs_flattening;
pub(crate) use self::listing::{list, watch};
pub(crate) use self::placeholders::Prepared;
pub(crate) use self::remove::Snapshots;
