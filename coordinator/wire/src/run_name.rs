//! Finds the run that a person means.

use std::collections::BTreeSet;

use longshore_core::view::RunSummary;
use longshore_protocol::RunId;

use crate::repositories::labels::COMMIT;

/// As in git. Fewer digits would often match by chance.
const DIGITS_MIN: usize = 4;

/// What a run can be called by.
#[derive(Clone, Copy)]
pub struct Candidate<'a> {
    /// The run's id.
    pub run: RunId,
    /// The name of its pipeline.
    pub name: &'a str,
    commit: &'a str,
}

impl<'a> From<&'a RunSummary> for Candidate<'a> {
    fn from(run: &'a RunSummary) -> Self {
        Self { run: run.run, name: &run.name, commit: run.labels.get(COMMIT).map_or("", String::as_str) }
    }
}

impl From<RunId> for Candidate<'_> {
    fn from(run: RunId) -> Self {
        Self { run, name: "", commit: "" }
    }
}

/// The runs whose id begins with `typed`. Without any, those whose id ends with it, and each pipeline's newest run of
/// the commits that begin with it.
pub fn matching<'a>(typed: &str, newest_first: &[Candidate<'a>]) -> Vec<Candidate<'a>> {
    let digits = typed.replace('-', "").to_ascii_lowercase();
    let id = |it: &Candidate<'_>| it.run.0.simple().to_string();
    let all = newest_first.iter().copied().filter(|_| !digits.is_empty());
    let by_prefix: Vec<_> = all.clone().filter(|it| id(it).starts_with(&digits)).collect();
    if !by_prefix.is_empty() || digits.len() < DIGITS_MIN {
        return by_prefix;
    }
    let mut seen = BTreeSet::new();
    all.filter(|it| id(it).ends_with(&digits) || (it.commit.starts_with(&digits) && seen.insert((it.commit, it.name))))
        .collect()
}
