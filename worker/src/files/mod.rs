//! The formats of what steps hand to each other: the [`archive`] of outputs, from which an input is
//! [`select`]ed. A cache may [`hide`] some [`entries`] of a source, and a [`filter`] picks those of its base and deltas.
//! [`survey`] reads what a cached step has left of its sources.

pub(crate) mod archive;
mod entries;
pub(crate) mod filter;
pub(crate) mod hide;
pub(crate) mod pipe;
pub(crate) mod select;
pub(crate) mod survey;
