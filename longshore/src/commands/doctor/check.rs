//! The result of one check.

use serde::Serialize;

use crate::failure::Failure;

#[derive(Debug, Serialize)]
pub(super) struct Check {
    pub(super) name: &'static str,
    pub(super) state: CheckState,
    pub(super) found: String,
    /// How the user can fix the problem.
    #[serde(rename = "mend")]
    pub(super) hint: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum CheckState {
    Ok,
    /// Longshore works, but not as well as it could.
    Warning,
    /// Longshore does not work until this is fixed.
    Problem,
    #[serde(rename = "not_looked_at")]
    NotChecked,
}

impl Check {
    pub(super) fn new(name: &'static str, state: CheckState, found: impl Into<String>) -> Self {
        Self { name, state, found: found.into(), hint: None }
    }

    pub(super) fn problem(name: &'static str, failure: Failure) -> Self {
        let (found, hint) = failure.into_text_and_hint();
        Self { name, state: CheckState::Problem, found, hint }
    }

    #[must_use]
    pub(super) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }
}
