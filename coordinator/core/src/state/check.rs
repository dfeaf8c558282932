//! How an entry is rejected.

/// An entry that cannot follow those before it: this code did not write the journal.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the journal entry `{entry}` of {of} cannot follow the entries before it: {why}")]
pub struct Illegal {
    /// Its type, as in the journal.
    pub entry: &'static str,
    /// Its run or worker.
    pub of: String,
    /// The rule that it breaks.
    pub why: &'static str,
}

pub(super) type Checked = Result<(), &'static str>;

pub(super) fn ensure(holds: bool, why: &'static str) -> Checked {
    if holds { Ok(()) } else { Err(why) }
}
