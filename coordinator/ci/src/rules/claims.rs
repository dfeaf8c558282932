//! A Git host keeps one status for each commit and name, and the last one wins. But two branches or pull requests at
//! one commit may run different steps. So the result of each is a *claim*, and the commit shows the worst of them.

use std::cmp::Ordering;

use longshore_documents::repositories::{CommitState, Status};
use serde::{Deserialize, Serialize};

/// The maximum number of claims to one status. More refs rarely point to one commit. Beyond this limit, the least
/// important claims are dropped.
const CLAIMS_MAX: usize = 32;

/// The results (claims) that different refs have reported for one status of one commit.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Claims {
    /// The latest status of each ref. INVARIANT: the commit shows the last element.
    claims: Vec<Status>,
    /// How often the commit has gone from showing one ref's claim to showing another's.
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

    /// Drops the claim of a deleted branch or closed pull request, whose run nobody will finish. A pass or a failure is
    /// kept, unless it came from an untrusted pull request: closing such a pull request must unblock the commit.
    pub(crate) fn abandon(&mut self, reference: &str) {
        let has_verdict = |claim: &Status| {
            matches!(claim.state, CommitState::Passed | CommitState::Failed)
                && claim.run.is_some()
                && !claim.origin.is_stranger
        };
        self.claims.retain(|claim| claim.origin.reference != reference || has_verdict(claim));
    }

    /// Returns the replacement for a stale step status. A status is stale if it belongs to a step of `file`, and comes
    /// from an earlier event of the same ref. Git hosts cannot delete a status, so the step shows the state of its file
    /// until the new run reports on the step. If the new run has no such step, the step keeps showing the file's state.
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
            // Within one event, replace only a status that was itself inherited. Such a status names no step.
            Ordering::Equal => claim.step.is_none() && (claim.state != inherited.state || claim.key != inherited.key),
            Ordering::Greater => false,
        };
        (is_step_of_file && is_outdated).then_some(inherited)
    }

    /// Records a status, unless a later event of its ref has replaced its run. Returns the status to show.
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

/// Whether `other` overrides `claim`. Anybody can open a pull request with any commit, so an untrusted claim must not
/// block other refs. But an untrusted run still counts if `other` was skipped, or was for another base branch and so
/// may have executed different steps.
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
