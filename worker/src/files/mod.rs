//! The file formats in which steps pass data to each other. [`archive`] packs a step's outputs, and [`select`] extracts
//! an input from them. [`entries`] reads a tar, [`hide`] drops the entries of a source that a cache covers, and
//! [`filter`] picks entries from a source's base and deltas. [`survey`] reads the state in which a cached step has left
//! its sources.

pub(crate) mod archive;
mod entries;
pub(crate) mod filter;
pub(crate) mod hide;
pub(crate) mod pipe;
pub(crate) mod select;
pub(crate) mod survey;
