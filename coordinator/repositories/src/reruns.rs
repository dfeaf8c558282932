//! Retries or repeats a run when somebody clicks Re-run on its GitHub check.

use std::collections::BTreeSet;

use longshore_documents::accounts::Right;
use longshore_pipeline::label_value;
use longshore_protocol::RunId;
use longshore_service::ServiceError;
use longshore_service::caller::{Caller, KnownBy};
use longshore_service::runs::Wanted;
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::labels::{COMMIT, REPOSITORY, STATUS};
use longshore_wire::runs::RepeatRequest;

use crate::Repositories;
use crate::forges::{Rerun, RerunTarget};

/// How many of a commit's newest runs are searched. This is enough for four events that each start the maximum number
/// of pipeline files.
const RUNS_MAX: u32 = 200;

impl Repositories {
    pub(crate) async fn rerun(&self, repository: &Repository, rerun: Rerun) -> Result<(), ServiceError> {
        let only = [repository.id.clone()].into();
        let caller = Caller::visitor(label_value(&rerun.sender), KnownBy::Session, Right::Write.scopes(), only);
        match rerun.target {
            RerunTarget::Check { run, has_passed: true } => self.repeat_for(&caller, run).await,
            RerunTarget::Check { run, has_passed: false } => {
                match self.service.retry(&caller, run, Vec::new(), None).await {
                    Err(ServiceError::NothingToRetry(_)) => self.repeat_for(&caller, run).await,
                    retried => retried.map(drop),
                }
            }
            RerunTarget::Commit(commit) => self.repeat_commit(&caller, repository, &commit).await,
        }
    }

    /// For each of a commit's statuses, repeats the newest run that reported the status, unless that run is still in
    /// progress.
    async fn repeat_commit(&self, caller: &Caller, repository: &Repository, commit: &str) -> Result<(), ServiceError> {
        let wanted = Wanted {
            label: Some(format!("{REPOSITORY}={}", repository.label())),
            also: Some(format!("{COMMIT}={commit}")),
            limit: Some(RUNS_MAX),
            ..Wanted::default()
        };
        let mut statuses = BTreeSet::new();
        let mut result = Ok(());
        for run in self.service.runs(caller, wanted).await?.runs {
            if run.labels.get(STATUS).is_some_and(|status| statuses.insert(status.clone())) && run.outcome.is_some() {
                result = result.and(self.repeat_for(caller, run.run).await);
            }
        }
        if statuses.is_empty() { Err(ServiceError::NotFound("run")) } else { result }
    }

    async fn repeat_for(&self, caller: &Caller, run: RunId) -> Result<(), ServiceError> {
        self.service.repeat(caller.clone(), run, RepeatRequest::default(), None).await.map(drop)
    }
}
