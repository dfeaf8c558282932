//! The repositories, one of them with its runs, its tests, and one of its events.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::rejection::{FormRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse, Redirect};
use axum::{Extension, Form};
use longshore_protocol::process::ordered_id;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::render::{Answer, page};
use super::runs::Row;
use super::status::Status;
use crate::accounts::Scope;
use crate::api::auth::Caller;
use crate::api::repositories::Id;
use crate::api::repositories::events::EventPath;
use crate::api::runs::Wanted;
use crate::api::types::{Approval, StartRequest};
use crate::api::{ApiError, ApiState};
use crate::reports::RepositoryTests;
use crate::repositories::labels::{BRANCH, FILE, REPOSITORY};
use crate::repositories::{ForgeKind, Repository, Trigger};

/// Runs on a page, and events below them.
const RUNS: u32 = 30;
const EVENTS: u32 = 20;

/// What the fields of parameters begin with, in the form that starts a pipeline.
const PARAMETER: &str = "parameter.";

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Filter {
    branch: String,
    cursor: String,
}

pub(super) async fn list(State(state): State<Arc<ApiState>>, Extension(caller): Extension<Caller>) -> Answer {
    let mut rows = Vec::new();
    for view in state.repository_views(&caller).await? {
        let status = super::badge::status(&state, &view.repository, &view.overview.default_branch, None).await?;
        rows.push(json!({ "repository": view, "status": status }));
    }
    Ok(page("repositories.html", Some(&caller), &json!({ "rows": rows })))
}

pub(super) async fn show(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    id: Id,
    filter: Result<Query<Filter>, QueryRejection>,
) -> Answer {
    let (repository, Query(filter)) = (state.repository(&caller, &id?.0).await?.repository, filter?);
    let given = |text: &str| Some(text.trim().to_owned()).filter(|text| !text.is_empty());
    let wanted = Wanted {
        label: Some(format!("{REPOSITORY}={}", repository.label())),
        also: given(&filter.branch).map(|branch| format!("{BRANCH}={branch}")),
        limit: Some(RUNS),
        cursor: given(&filter.cursor),
        ..Wanted::default()
    };
    let runs = state.runs(&caller, wanted).await?;
    let mut events = state.events(&repository, Some(EVENTS), "").await?.events;
    // The others are among the runs.
    events.retain(|event| event.started.is_empty() || event.started.iter().any(|started| started.run.is_none()));
    // The newest of each file that is no fork's leads to the history of its pipeline.
    let own = runs.runs.iter().rev().filter(|run| run.tenant == repository.tenant);
    let newest: BTreeMap<_, _> = own.filter_map(|run| Some((run.labels.get(FILE)?, run.run))).collect();
    let shown = json!({
        "forge_url": forge_url(&repository),
        "badge_url": state.link(&format!("/badges/{}.svg", repository.badge)),
        "repository": state.view_of(&caller, repository).await?,
        "rows": runs.runs.iter().map(Row::of).collect::<Vec<_>>(),
        "newest": newest,
        "older": runs.next_cursor,
        "filter": filter,
        "events": events,
        "event_id": ordered_id(),
    });
    Ok(page("repository.html", Some(&caller), &shown))
}

/// Its flaky and its slowest tests.
pub(super) async fn tests(State(state): State<Arc<ApiState>>, Extension(caller): Extension<Caller>, id: Id) -> Answer {
    let repository = state.repository(&caller, &id?.0).await?.repository;
    let tests = RepositoryTests::of(&*state.store, &state.blobs, &repository).await?;
    Ok(page("repository-tests.html", Some(&caller), &json!({ "repository": repository, "tests": tests })))
}

pub(super) async fn event(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    path: EventPath,
) -> Answer {
    let Path((id, event)) = path?;
    let repository = state.repository(&caller, &id).await?.repository;
    let (event, mut statuses) = (state.event(&repository, event).await?, BTreeMap::new());
    for run in event.started.iter().filter_map(|started| started.run) {
        statuses.extend(state.store.summary(run).await?.map(|(summary, _)| (run, Status::of_run(&summary))));
    }
    let shown =
        json!({ "forge_url": forge_url(&repository), "repository": repository, "event": event, "statuses": statuses });
    Ok(page("event.html", Some(&caller), &shown))
}

pub(super) async fn start(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    id: Id,
    form: Result<Form<BTreeMap<String, String>>, FormRejection>,
) -> Answer {
    caller.require(Scope::Submit)?;
    let (Path(id), Form(mut fields)) = (id?, form?);
    let parameter = |(name, value): (String, String)| Some((name.strip_prefix(PARAMETER)?.to_owned(), value));
    let request = StartRequest {
        file: fields.remove("file").ok_or_else(|| ApiError::BadRequest("the form names no file".to_owned()))?,
        reference: fields.remove("ref").map(|name| name.trim().to_owned()),
        id: fields.remove("id").and_then(|id| id.parse().ok()),
        parameters: fields.into_iter().filter_map(parameter).collect(),
    };
    Ok(to_event(&id, &state.start_event(&caller, &id, request).await?).into_response())
}

pub(super) async fn approve(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    id: Id,
    form: Result<Form<Approval>, FormRejection>,
) -> Answer {
    caller.require(Scope::Submit)?;
    let Path(id) = id?;
    let events = state.approve(&caller, &id, &form?.commit).await?;
    Ok(to_event(&id, events.first().ok_or(ApiError::NotFound("event"))?).into_response())
}

fn to_event(repository: &str, event: &Trigger) -> Redirect {
    Redirect::to(&format!("/repositories/{repository}/events/{}", event.id))
}

/// What the addresses of its page at the forge, of its commits and of its pull requests begin with.
pub(super) fn forge_url(repository: &Repository) -> Option<[String; 3]> {
    let url = repository.url.trim_end_matches(".git");
    let pulls = match repository.forge {
        ForgeKind::Gitea => "pulls",
        ForgeKind::Github => "pull",
        ForgeKind::Git => return None,
    };
    Some([url.to_owned(), format!("{url}/commit/"), format!("{url}/{pulls}/")])
}
