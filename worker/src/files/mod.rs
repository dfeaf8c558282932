//! The formats of what steps hand to each other: the [`archive`] of outputs, from which an input is
//! [`select`]ed. A cache may [`hide`] some [`entries`] of a source.

pub(crate) mod archive;
mod entries;
pub(crate) mod hide;
pub(crate) mod select;
