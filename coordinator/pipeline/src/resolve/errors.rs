//! Gives errors their place in the file.

use super::template::TemplateError;
use crate::diagnostic::{Diagnostic, Span};
use crate::syntax::tree::Node;

/// The place of `part` within a value. If quotes or folding changed the text, it is that of the whole value.
pub(super) fn place_of(part: &str, value: Option<&Node>, file: &str) -> Span {
    let span = value.map_or(0..0, |value| value.span.clone());
    match file.get(span.clone()).and_then(|source| source.find(part)) {
        Some(at) => span.start + at..span.start + at + part.len(),
        None => span,
    }
}

impl TemplateError {
    /// The error for a template in this value.
    pub(super) fn at(self, value: Option<&Node>, file: &str) -> Diagnostic {
        let diagnostic = Diagnostic::new(self.message).at(place_of(&self.part, value, file), "here");
        match self.hint {
            Some(hint) => diagnostic.hint(hint),
            None => diagnostic,
        }
    }
}
