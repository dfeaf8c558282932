//! Checks a tree against the schema, and reports each mismatch with a hint.

use serde_json::Value as Json;

use super::mismatches::{self, Mismatch};
use super::{keys, unknown, wrong_kind};
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::syntax::tree::Node;

/// Returns `None`, after reporting an error, if the tree is unusable.
pub(super) fn shape(root: &Node, diagnostics: &mut Diagnostics) -> Option<Json> {
    check(root, keys::schema(), "the pipeline", diagnostics)
}

/// Checks a tree against a schema, and returns its valid parts. `name` is the tree's name in error messages.
pub(crate) fn check(root: &Node, schema: &Json, name: &str, diagnostics: &mut Diagnostics) -> Option<Json> {
    mismatches::find(root, schema, name, &mut |mismatch| diagnostics.add(with_hint(mismatch)))
}

fn with_hint(mismatch: Mismatch<'_>) -> Diagnostic {
    match mismatch {
        Mismatch::UnknownKey { entry, mapping, properties, what } => unknown::key(entry, mapping, properties, what),
        Mismatch::WrongKind { error, node, schema, subject } => {
            error.maybe_hint(wrong_kind::hint(node, schema, subject))
        }
        Mismatch::Other(error) => error,
    }
}
