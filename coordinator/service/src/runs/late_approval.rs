//! Keeps an older commit's deployment from replacing a newer one.

use std::collections::HashMap;

use longshore_core::journal::Entry;
use longshore_core::view::RunSummary;
use longshore_protocol::{ExecutionId, StepName};
use longshore_storage::store::runs::{Cursor, RunFilter};
use longshore_wire::repositories::labels::{self, BRANCH, COMMIT, FILE, PULL_REQUEST, REPEATS, REPOSITORY};

use crate::error::ServiceError;
use crate::service::Service;

/// How many runs are read from the store at once.
const PAGE: u32 = 100;

impl Service {
    /// Refuses to approve `steps` if any of them was already approved in a later run of another commit. Only runs of
    /// the same pipeline file and the same branch or pull request are compared. All tags count as one branch. To roll
    /// back on purpose, a user can repeat an old run, because the repeat counts as the latest run.
    pub(super) async fn check_not_superseded(&self, run: &RunSummary, steps: &[&StepName]) -> Result<(), ServiceError> {
        if !run.labels.contains_key(REPOSITORY) {
            return Ok(());
        }
        let shared =
            [REPOSITORY, FILE, BRANCH].into_iter().filter_map(|key| Some((key, run.labels.get(key)?.as_str())));
        let mut filter = RunFilter::labelled(shared);
        loop {
            let page = self.store.list_runs(&filter, PAGE).await?;
            for later in page.iter().filter(|other| supersedes(other, run)) {
                if let Some(step) = self.approved_among(later, steps).await? {
                    let commit = later.labels.get(COMMIT).cloned().unwrap_or_default();
                    return Err(ServiceError::Superseded { step: step.clone(), commit });
                }
            }
            filter.before = page.last().map(Cursor::at).filter(|last| *last > Cursor::at(run));
            if filter.before.is_none() {
                return Ok(());
            }
        }
    }

    async fn approved_among<'s>(
        &self,
        run: &RunSummary,
        steps: &[&'s StepName],
    ) -> Result<Option<&'s StepName>, ServiceError> {
        let names: HashMap<_, _> = steps.iter().map(|step| (ExecutionId::of_step(run.run, step), *step)).collect();
        Ok(self.store.entries_to_recall(run.run).await?.iter().find_map(|(_, entry)| {
            let Entry::Approved { execution, .. } = entry else { return None };
            names.get(execution).copied()
        }))
    }
}

fn supersedes(other: &RunSummary, run: &RunSummary) -> bool {
    let is_equal = |key| other.labels.get(key) == run.labels.get(key);
    let is_later = if run.labels.contains_key(REPEATS) {
        Cursor::at(other) > Cursor::at(run)
    } else {
        (labels::order_of(other), Cursor::at(other)) > (labels::order_of(run), Cursor::at(run))
    };
    is_later && is_equal(BRANCH) && is_equal(PULL_REQUEST) && !is_equal(COMMIT)
}
