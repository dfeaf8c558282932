//! A Git host keeps one status for each commit and name, and the last one wins. But two branches or pull requests at
//! one commit may run different steps. So the result of each is a *claim*, and the commit shows the worst of them.

use std::cmp::Ordering;

use longshore_documents::repositories::{CommitState, Status};
use serde::{Deserialize, Serialize};

/// The maximum number of refs whose results are tracked for one commit status. It is rare for more refs to point to one
/// commit. If they do, the least important results are dropped.
const CLAIMS_MAX: usize = 32;

/// The results (claims) that different refs have reported for one status of one commit.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Claims {
    /// The latest status that each ref has reported. INVARIANT: the last element is the status that the Git host shows
    /// on the commit.
    claims: Vec<Status>,
    /// How many times the status shown on the commit has switched from one ref's result to another ref's result.
    switches: u32,
}

impl Claims {
    /// The name of the status.
    pub(crate) fn context(&self) -> Option<&str> {
        self.claims.last().map(|claim| claim.context.as_str())
    }

    pub(crate) fn references(&self) -> impl Iterator<Item = &str> {
        self.claims.iter().map(|claim| claim.origin.reference.as_str())
    }

    /// Forgets the result of a deleted branch or a closed pull request, because nobody will finish its run. A pass or a
    /// failure is kept, unless it came from an untrusted pull request: closing such a pull request must unblock the
    /// commit.
    pub(crate) fn abandon(&mut self, reference: &str) {
        let has_verdict = |claim: &Status| {
            matches!(claim.state, CommitState::Passed | CommitState::Failed)
                && claim.run.is_some()
                && !claim.origin.is_stranger
        };
        self.claims.retain(|claim| claim.origin.reference != reference || has_verdict(claim));
    }

    /// Returns a replacement if this commit status is outdated. `file` is the new status of a pipeline file. The status
    /// of one of its steps is outdated if it comes from an earlier event of the same ref. Git hosts cannot delete a
    /// status, so the replacement copies the state of `file`. It stays until the new run reports on the step, or
    /// permanently if the new run has no such step.
    pub(crate) fn inherit(&self, file: &Status) -> Option<Status> {
        let claim = self.claims.iter().find(|claim| claim.origin.reference == file.origin.reference)?;
        let is_step_of_file = claim.context.strip_prefix(&file.context)?.starts_with(" / ");
        let mut inherited = Status { context: claim.context.clone(), ..file.clone() };
        if file.state == CommitState::Passed {
            inherited.state = CommitState::Skipped;
            "Not a step of the newest run, which has passed".clone_into(&mut inherited.description);
        }
        let is_outdated = match claim.origin.order.cmp(&file.origin.order) {
            Ordering::Less => true,
            // Both statuses come from the same event. Replace the step's status only if it is an outdated copy of the
            // pipeline file's status. Such a copy has no `step`.
            Ordering::Equal => claim.step.is_none() && (claim.state != inherited.state || claim.key != inherited.key),
            Ordering::Greater => false,
        };
        (is_step_of_file && is_outdated).then_some(inherited)
    }

    /// Records a ref's status, unless a newer event of the same ref has superseded it. Returns the status to show on
    /// the commit.
    pub(crate) fn add(&mut self, status: Status) -> Status {
        let shown_before = self.claims.last().map(|claim| claim.origin.reference.clone());
        let is_same_ref = |claim: &Status| claim.origin.reference == status.origin.reference;
        if !self.claims.iter().any(|claim| is_same_ref(claim) && claim.origin.order > status.origin.order) {
            self.claims.retain(|claim| !is_same_ref(claim));
            self.claims.push(status);
        }
        let all = self.claims.clone();
        self.claims.sort_by_cached_key(|claim| (!all.iter().any(|other| yields(claim, other)), severity(claim.state)));
        self.claims.drain(..self.claims.len().saturating_sub(CLAIMS_MAX));

        let mut shown = self.claims.last().expect("the ref has a claim").clone();
        self.switches += u32::from(shown_before.is_some_and(|before| before != shown.origin.reference));
        if self.switches > 0 {
            // Change the key, so that GitHub gets a new check. GitHub shows only the newest check of a name, so an
            // update to an older check would stay hidden.
            shown.key = format!("{}/{}", shown.key, self.switches);
        }
        if self.claims.iter().any(|claim| claim.state != shown.state) {
            shown.description = format!("{} ({})", shown.description, shown.origin.name());
        }
        shown
    }
}

/// Whether the status `claim` is ignored in favour of `other`, which another ref reported for the same commit. Anybody
/// can open a pull request with any commit, so an untrusted run must not block other refs. The untrusted run still
/// counts if `other` was skipped, or if `other` was for a different base branch and so may have executed different
/// steps.
fn yields(claim: &Status, other: &Status) -> bool {
    let answers_it = other.origin.base == claim.origin.base && other.state != CommitState::Skipped;
    match (claim.origin.is_stranger, other.origin.is_stranger) {
        (false, _) => false,
        (true, false) => claim.run.is_none() || answers_it,
        (true, true) => claim.run.is_none() && other.run.is_some() && answers_it,
    }
}

fn severity(state: CommitState) -> u8 {
    match state {
        CommitState::Skipped => 0,
        CommitState::Passed => 1,
        CommitState::Cancelled => 2,
        CommitState::Infra => 3,
        CommitState::Waiting => 4,
        CommitState::Running => 5,
        CommitState::Failed => 6,
    }
}
