//! The pages for repositories: the list, one repository with its runs, its tests, and a single event.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::rejection::{FormRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse, Redirect};
use axum::{Extension, Form};
use longshore_http::paths::{EventPath, Id};
use longshore_protocol::process::ordered_id;
use longshore_repositories::Repositories;
use longshore_service::caller::Caller;
use longshore_service::reports::repository_tests;
use longshore_service::runs::Wanted;
use longshore_service::{Service, ServiceError};
use longshore_wire::repositories::labels::{BRANCH, FILE, REPOSITORY};
use longshore_wire::repositories::requests::{Approval, StartRequest};
use longshore_wire::repositories::trigger::Trigger;
use longshore_wire::repositories::{ForgeKind, Repository};
use longshore_wire::tokens::Scope;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::render::{Answer, page};
use crate::runs::Row;
use crate::status::Status;

/// How many runs a page lists.
const RUNS: u32 = 30;
/// How many events a page lists.
const EVENTS: u32 = 20;

/// In the form that starts a pipeline, the input field of each pipeline parameter has a name with this prefix.
const PARAMETER: &str = "parameter.";

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Filter {
    branch: String,
    cursor: String,
}

pub(crate) async fn list(
    State(service): State<Arc<Service>>,
    State(repositories): State<Arc<Repositories>>,
    Extension(caller): Extension<Caller>,
) -> Answer {
    let mut rows = Vec::new();
    for view in repositories.repository_views(&caller).await? {
        let status = crate::badge::status(&service, &view.repository, &view.overview.default_branch, None).await?;
        rows.push(json!({ "repository": view, "status": status }));
    }
    Ok(page("repositories.html", Some(&caller), &json!({ "rows": rows })))
}

pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    State(repositories): State<Arc<Repositories>>,
    Extension(caller): Extension<Caller>,
    id: Id,
    filter: Result<Query<Filter>, QueryRejection>,
) -> Answer {
    let repository = service.repository(&caller, &id?.0).await?.repository;
    let Query(filter) = filter?;
    let given = |text: &str| Some(text.trim().to_owned()).filter(|text| !text.is_empty());
    let wanted = Wanted {
        label: Some(format!("{REPOSITORY}={}", repository.label())),
        also: given(&filter.branch).map(|branch| format!("{BRANCH}={branch}")),
        limit: Some(RUNS),
        cursor: given(&filter.cursor),
        ..Wanted::default()
    };
    let runs = service.runs(&caller, wanted).await?;
    let mut events = repositories.events(&repository, Some(EVENTS), "").await?.events;
    // Leave out the events that started all their runs, because the list of runs already shows them.
    events.retain(|event| event.started.is_empty() || event.started.iter().any(|started| started.run.is_none()));
    // Find each pipeline file's newest run, which is needed to link to the pipeline's history. Ignore runs of pull
    // requests from forks.
    let own = runs.runs.iter().rev().filter(|run| run.tenant == repository.tenant);
    let newest: BTreeMap<_, _> = own.filter_map(|run| Some((run.labels.get(FILE)?, run.run))).collect();
    let shown = json!({
        "forge_url": forge_url(&repository),
        "badge_url": service.link(&format!("/badges/{}.svg", repository.badge)),
        "repository": repositories.view_of(&caller, repository).await?,
        "rows": Row::all(&service, &runs.runs).await?,
        "newest": newest,
        "older": runs.next_cursor,
        "filter": filter,
        "events": events,
        "event_id": ordered_id(),
    });
    Ok(page("repository.html", Some(&caller), &shown))
}

/// Shows a repository's flaky tests and its slowest tests.
pub(crate) async fn tests(State(service): State<Arc<Service>>, Extension(caller): Extension<Caller>, id: Id) -> Answer {
    let repository = service.repository(&caller, &id?.0).await?.repository;
    let tests = repository_tests(&*service.store, &service.blobs, &repository).await?;
    Ok(page("repository-tests.html", Some(&caller), &json!({ "repository": repository, "tests": tests })))
}

pub(crate) async fn event(
    State(service): State<Arc<Service>>,
    State(repositories): State<Arc<Repositories>>,
    Extension(caller): Extension<Caller>,
    path: EventPath,
) -> Answer {
    let Path((id, event)) = path?;
    let repository = service.repository(&caller, &id).await?.repository;
    let event = repositories.event(&repository, event).await?;
    let mut statuses = BTreeMap::new();
    for run in event.started.iter().filter_map(|started| started.run) {
        statuses.extend(service.store.summary(run).await?.map(|(summary, _)| (run, Status::of_run(&summary))));
    }
    let shown =
        json!({ "forge_url": forge_url(&repository), "repository": repository, "event": event, "statuses": statuses });
    Ok(page("event.html", Some(&caller), &shown))
}

pub(crate) async fn start(
    State(repositories): State<Arc<Repositories>>,
    Extension(caller): Extension<Caller>,
    id: Id,
    form: Result<Form<BTreeMap<String, String>>, FormRejection>,
) -> Answer {
    caller.require(Scope::Submit)?;
    let Path(id) = id?;
    let Form(mut fields) = form?;
    let parameter = |(name, value): (String, String)| Some((name.strip_prefix(PARAMETER)?.to_owned(), value));
    let request = StartRequest {
        file: fields.remove("file").ok_or_else(|| ServiceError::BadRequest("the form names no file".to_owned()))?,
        reference: fields.remove("ref").map(|name| name.trim().to_owned()),
        id: fields.remove("id").and_then(|id| id.parse().ok()),
        parameters: fields.into_iter().filter_map(parameter).collect(),
    };
    Ok(to_event(&id, &repositories.start_event(&caller, &id, request).await?).into_response())
}

pub(crate) async fn approve(
    State(repositories): State<Arc<Repositories>>,
    Extension(caller): Extension<Caller>,
    id: Id,
    form: Result<Form<Approval>, FormRejection>,
) -> Answer {
    caller.require(Scope::Submit)?;
    let Path(id) = id?;
    let events = repositories.approve(&caller, &id, &form?.commit).await?;
    Ok(to_event(&id, events.first().ok_or(ServiceError::NotFound("event"))?).into_response())
}

fn to_event(repository: &str, event: &Trigger) -> Redirect {
    Redirect::to(&format!("/repositories/{repository}/events/{}", event.id))
}

/// The URL prefixes at the Git host for the repository's page, its commits and its pull requests.
pub(crate) fn forge_url(repository: &Repository) -> Option<[String; 3]> {
    let url = repository.url.trim_end_matches(".git");
    let pulls = match repository.forge {
        ForgeKind::Gitea => "pulls",
        ForgeKind::Github => "pull",
        ForgeKind::Git => return None,
    };
    Some([url.to_owned(), format!("{url}/commit/"), format!("{url}/{pulls}/")])
}
