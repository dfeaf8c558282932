//! Reads a step's `when`.

use crate::expression::only_expression;
use crate::file::keys::RawStep;
use crate::model::When;

/// The value of `when`.
#[derive(Clone, Copy)]
pub(super) enum Condition<'a> {
    Word(When),
    /// An expression without its braces, which are optional in the file.
    Expression(&'a str),
}

impl<'a> Condition<'a> {
    pub(super) const WORDS: [(&'static str, When); 3] =
        [("passed", When::Passed), ("failed", When::Failed), ("always", When::Always)];

    pub(super) fn of(step: &'a RawStep) -> Self {
        let Some(text) = step.when.as_ref().map(|text| text.0.trim()) else { return Self::Word(When::Passed) };
        match Self::WORDS.iter().find(|(word, _)| *word == text) {
            Some((_, when)) => Self::Word(*when),
            None => Self::Expression(only_expression(text).unwrap_or(text)),
        }
    }

    pub(super) fn is_cleanup(self) -> bool {
        matches!(self, Self::Word(When::Failed | When::Always))
    }
}
