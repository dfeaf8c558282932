//! Parses the text of a pipeline file into values with source locations.
//!
//! [`tree`] parses YAML or JSON, and [`not_yaml`] has hints if that fails. [`scalars`] are the types of single values.
//! [`flow`] writes values for hints.

pub(super) mod flow;
pub(super) mod not_yaml;
pub(super) mod scalars;
pub(super) mod tree;
