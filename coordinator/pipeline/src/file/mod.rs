//! The text of a pipeline file to its keys and values.
//!
//! 1. [`shape`] checks the tree against the schema: [`unknown`] keys, missing keys, wrong kinds of values;
//! 2. [`keys`] and [`nested_keys`] have a type for each value. They define the schema, so it cannot differ from what is read.

pub(super) mod keys;
pub(super) mod nested_keys;
pub(super) mod shape;
mod unknown;

use serde::Deserialize;

use super::diagnostic::{Diagnostic, Diagnostics};
use crate::syntax::tree::{self, Node};
use keys::RawPipeline;
pub use keys::json_schema;

/// The keys of a file, and the tree with their places. `None` only after an error was added.
pub(super) fn read(text: &str, diagnostics: &mut Diagnostics) -> Option<(RawPipeline, Node)> {
    let root = tree::parse(text, diagnostics)?;
    let value = shape::shape(&root, diagnostics);
    diagnostics.end_of_shape();
    match RawPipeline::deserialize(value?) {
        Ok(raw) => Some((raw.with_normalized_names(), root)),
        // The value fits the schema of these very types, so one of them disagrees with its own schema. That is a bug,
        // but still an error with a place rather than a panic.
        Err(error) => {
            diagnostics.add(Diagnostic::new(error.to_string()).at(root.head(), "in this file"));
            None
        }
    }
}
