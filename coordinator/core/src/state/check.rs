//! Helpers for rejecting a journal entry that contradicts the current state.

/// The error for an entry that is inconsistent with the entries before it. It means that this code did not write the
/// journal.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the journal entry `{entry}` of {of} cannot follow the entries before it: {why}")]
pub struct Illegal {
    /// The entry's type, as in the journal.
    pub entry: &'static str,
    /// The entry's run or worker.
    pub of: String,
    /// The rule that the entry breaks.
    pub why: &'static str,
}

pub(super) type Checked = Result<(), &'static str>;

pub(super) fn ensure(holds: bool, why: &'static str) -> Checked {
    if holds { Ok(()) } else { Err(why) }
}
