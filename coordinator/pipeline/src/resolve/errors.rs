//! Attaches source locations to errors.

use super::template::TemplateError;
use crate::diagnostic::{Diagnostic, Span};
use crate::syntax::tree::Node;

/// The span of `part` within a value. If YAML quoting or folding changed the text, returns the span of the whole value.
pub(super) fn place_of(part: &str, value: Option<&Node>, file: &str) -> Span {
    let span = value.map_or(0..0, |value| value.span.clone());
    match file.get(span.clone()).and_then(|source| source.find(part)) {
        Some(at) => span.start + at..span.start + at + part.len(),
        None => span,
    }
}

impl TemplateError {
    /// Converts the template error to a diagnostic that points into `value`.
    pub(super) fn at(self, value: Option<&Node>, file: &str) -> Diagnostic {
        Diagnostic::new(self.message).at(place_of(&self.part, value, file), "here").maybe_hint(self.hint)
    }
}
