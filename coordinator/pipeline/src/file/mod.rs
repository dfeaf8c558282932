//! Parses the text of a pipeline file into its keys and values.
//!
//! 1. [`include`] and [`extends`] merge definitions from several places and files ([`texts`]) into one tree;
//! 2. [`shape`] reports the tree's [`mismatches`] with the schema: [`unknown`] keys, missing keys, values of the
//!    [`wrong_kind`];
//! 3. [`keys`] and [`nested_keys`] have a type for each value. They define the schema, so it cannot differ from what is
//!    read.

mod extends;
mod include;
pub(super) mod keys;
mod mismatches;
pub(super) mod nested_keys;
pub(super) mod shape;
pub(super) mod texts;
mod unknown;
mod wrong_kind;

use serde::Deserialize;

use super::diagnostic::{Diagnostic, Diagnostics};
use crate::submission::Checkout;
use crate::syntax::tree::{self, Entry, Node, Value};
use keys::RawPipeline;
pub use keys::json_schema;
use texts::Texts;

/// Returns the keys of a file, and the tree with their source locations. Returns `None` only after reporting an error.
pub(super) fn read(
    texts: &mut Texts,
    checkout: Option<&dyn Checkout>,
    diagnostics: &mut Diagnostics,
) -> Option<(RawPipeline, Node)> {
    let root = tree::parse(texts.all(), diagnostics)?;
    keys_of(include::join(root, checkout, texts, diagnostics)?, diagnostics)
}

/// Like [`read`], but does not read included files. If the file has `include`, its steps are dropped, because they may
/// be incomplete.
pub(super) fn read_alone(text: &str, diagnostics: &mut Diagnostics) -> Option<(RawPipeline, Node)> {
    let mut root = tree::parse(text, diagnostics)?;
    if let (Some(include), Value::Map(entries)) = (root.entry("include").cloned(), &mut root.value) {
        entries.retain(|entry| entry.key != "steps");
        let node = Node { value: Value::List(Vec::new()), ..include.node };
        entries.push(Entry { key: "steps".to_owned(), key_span: include.key_span, node });
    }
    keys_of(root, diagnostics)
}

fn keys_of(root: Node, diagnostics: &mut Diagnostics) -> Option<(RawPipeline, Node)> {
    let root = extends::apply(root, diagnostics)?;
    let value = shape::shape(&root, diagnostics);
    diagnostics.end_of_shape();
    match RawPipeline::deserialize(value?) {
        Ok(raw) => Some((raw.with_normalized_names(), root)),
        // This should not happen, because the value has passed the schema that was generated from these types. If it
        // does, that is a bug, but report it as an error with a location rather than panicking.
        Err(error) => {
            diagnostics.add(Diagnostic::new(error.to_string()).at(root.head(), "in this file"));
            None
        }
    }
}
