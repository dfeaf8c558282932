//! The errors for a `row` that is used where it is not allowed.

use super::template::TemplateError;

/// Why `row` is not allowed in a string.
#[derive(Clone, Copy)]
pub(super) enum Misplaced {
    InScript,
    InCondition,
    WithoutRows,
    Elsewhere,
}

impl Misplaced {
    pub(super) fn error(self, code: &str) -> TemplateError {
        let (why, hint) = match self {
            Self::InScript => (
                "cannot be used in `run`: a row's text would become shell code",
                "put it under `env` and use the variable, or read the file $LONGSHORE_ROW",
            ),
            Self::InCondition => (
                "cannot be used in `when`",
                "let the command decide: give it the field under `env`, or read the file $LONGSHORE_ROW",
            ),
            Self::WithoutRows => (
                "cannot be used in a step without rows",
                "only a step with `for_each` has them, and those that continue `from` it",
            ),
            Self::Elsewhere => (
                "cannot be used here",
                "`row` can be used in a step's `env`, `command` and `timeout`, the name of its `image`, and its \
                 `cpus`, `memory`, `pids` and `gpus`; the command can also read the file $LONGSHORE_ROW",
            ),
        };
        TemplateError { message: format!("`{code}` {why}"), part: code.to_owned(), hint: Some(hint.to_owned()) }
    }
}
