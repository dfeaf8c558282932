//! Operations on submitted runs. This file lists and cancels them.

pub mod find;
mod late_approval;
mod outputs;
mod retry;
pub mod rows;
pub mod steps;
pub mod wake;

use longshore_core::view::RunSummary;
use longshore_driver::request::Request;
use longshore_protocol::RunId;
use longshore_protocol::outcome::CancelledBy;
use longshore_storage::store::runs::{Cursor, RunFilter, RunPhase};
use longshore_wire::audit::Action;
use longshore_wire::repositories::labels::REPOSITORY;
use longshore_wire::run_name::{Candidate, matching};
use longshore_wire::runs::RunList;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::audit::Audited;
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::paging::page;
use crate::service::Service;

/// Which runs the client wants.
#[derive(Debug, Default, Deserialize, JsonSchema)]
pub struct Wanted {
    /// Only runs of this name.
    pub name: Option<String>,
    /// Only runs with this text in their name, their id, or their label `branch`, `tag` or `commit`.
    pub search: Option<String>,
    /// Only runs in this state.
    pub state: Option<RunPhase>,
    /// Only runs with this label, `key=value`.
    pub label: Option<String>,
    /// Only runs that also have this second label, `key=value`.
    pub also: Option<String>,
    /// `false` leaves out the runs that host sandboxes, and `true` lists only those.
    pub sandboxes: Option<bool>,
    /// The page size. The default is 50, and the maximum is 1,000.
    pub limit: Option<u32>,
    /// The `next_cursor` of the previous page.
    pub cursor: Option<String>,
    /// Instead of `cursor`: only runs older than this one.
    pub before: Option<RunId>,
}

impl Service {
    /// The caller's runs, newest first.
    pub async fn runs(&self, caller: &Caller, wanted: Wanted) -> Result<RunList, ServiceError> {
        let Wanted { name, search, state, label, also, sandboxes, limit, cursor, before } = wanted;
        let before = match (cursor, before) {
            (Some(cursor), _) => Some(cursor.parse().map_err(ServiceError::BadRequest)?),
            (None, Some(run)) => match self.find(run).await? {
                Some(found) => Some(Cursor::at(&found.summary)),
                None => return Ok(RunList::default()),
            },
            (None, None) => None,
        };
        // Do not filter by tenant if the label names a repository. Its runs belong to two tenants: its own, and the
        // tenant for pull requests from forks.
        let of_repository = label.as_deref().and_then(|label| label.strip_prefix(REPOSITORY)?.strip_prefix('='));
        let repository = match of_repository {
            Some(name) => self.repository_labelled(caller, name).await?,
            None => None,
        };
        let label = repository.as_ref().map(|it| format!("{REPOSITORY}={}", it.label())).or(label);
        let tenant = match repository {
            Some(_) => None,
            _ if caller.repositories.is_some() => return Ok(RunList::default()),
            _ => caller.only().map(str::to_owned),
        };
        // A search also finds the runs of forks' pull requests, so that their short ids and commits name them.
        let mut other_tenants = Vec::new();
        if tenant.is_some() && search.is_some() {
            let own = self.all_repositories().await?.into_iter().filter(|it| caller.sees_repository(it));
            other_tenants.extend(own.map(|it| it.fork_tenant()));
        }
        let labels = label.into_iter().chain(also).collect();
        let filter = RunFilter { tenant, other_tenants, name, search, state, labels, without: None, sandboxes, before };
        let (mut runs, last) = page(limit, |limit| self.list_runs(&filter, limit), Cursor::at).await?;
        runs.retain(|run| caller.sees_run(run));
        let next = last.map(|last| last.run);
        let next_cursor = last.map(|last| last.to_string());
        Ok(RunList { runs, next, next_cursor, warnings: Vec::new() })
    }

    /// Finds the run that the caller means by an id, a short id or a commit.
    pub async fn run_named(&self, caller: &Caller, typed: &str) -> Result<RunId, ServiceError> {
        if let Ok(run) = typed.parse() {
            return Ok(run);
        }
        let runs = self.runs(caller, Wanted { search: Some(typed.to_owned()), ..Wanted::default() }).await?.runs;
        match matching(typed, &runs.iter().map(Candidate::from).collect::<Vec<_>>())[..] {
            [] => Err(ServiceError::NotFound("run")),
            [only] => Ok(only.run),
            _ => Err(ServiceError::BadRequest(format!("`{typed}` matches several runs"))),
        }
    }

    /// Cancels a run. If a worker has already taken a step, the step ends only when that worker confirms the
    /// cancellation (P11). A finished run is not changed.
    pub async fn cancel(&self, caller: &Caller, run: RunId) -> Result<RunSummary, ServiceError> {
        self.own_run_of(caller, run).await?;
        let entry = Audited { action: Action::Cancel, run: Some(run), subject: String::new() };
        self.audited(caller, entry, |reply| Request::Cancel { run, by: CancelledBy::User, reply }).await?;
        Ok(self.run_of(caller, run).await?.summary)
    }
}
