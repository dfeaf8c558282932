//! Reads a step's `when`.

use crate::expression::only_expression;
use crate::file::keys::RawStep;
use crate::model::When;

/// What stands under `when`.
#[derive(Clone, Copy)]
pub(super) enum Condition<'a> {
    Word(When),
    /// Without braces, which the file may have or not.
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
