//! A status badge of a branch, for a README. Anyone who has the badge's URL may see it.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use longshore_core::view::RunOutcome;
use longshore_documents::repositories::{Overviews, StoredRepositories};
use longshore_http::ApiError;
use longshore_http::paths::Id;
use longshore_pipeline::EventName;
use longshore_service::{Service, ServiceError};
use longshore_storage::store::runs::RunFilter;
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::labels::{BRANCH, EVENT, FILE, REPEATS, REPOSITORY};
use serde::Deserialize;

use crate::status::{Class, Status};

/// How many of the branch's newest runs are considered. A pipeline file without a run among them is ignored.
const RUNS: u32 = 100;

/// A badge's name starts with the id of its repository, which has this many characters.
const ID_DIGITS: usize = 16;

#[derive(Deserialize)]
pub(crate) struct Wanted {
    branch: Option<String>,
    file: Option<String>,
}

pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    name: Id,
    wanted: Result<Query<Wanted>, QueryRejection>,
) -> Result<Response, ApiError> {
    let name = name?.0;
    let Query(Wanted { branch, file }) = wanted?;
    let id = name.get(..ID_DIGITS).unwrap_or_default();
    let stored = service.store.get::<StoredRepositories>(id).await?;
    let fits = |it: &Repository| blake3::hash(format!("{}.svg", it.badge).as_bytes()) == blake3::hash(name.as_bytes());
    let repository = stored.map(|stored| stored.repository).filter(fits).ok_or(ServiceError::NotFound("badge"))?;
    let overview = service.store.get::<Overviews>(id).await?.unwrap_or_default();
    let status = status(&service, &repository, &branch.unwrap_or(overview.default_branch), file).await?;
    let (word, colour) = match status.map(|status| status.class) {
        Some(Class::Passed) => ("passing", "#18793a"),
        Some(Class::Failed) => ("failing", "#c5222e"),
        _ => ("unknown", "#6b7480"),
    };
    let picture = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='124' height='20' role='img' aria-label='longshore: {word}'>\
         <rect width='124' height='20' rx='3' fill='{colour}'/><path d='M3 0h64v20H3a3 3 0 0 1-3-3V3a3 3 0 0 1 3-3' fill='#444c56'/>\
         <g fill='#fff' font-family='Verdana,DejaVu Sans,sans-serif' font-size='11' text-anchor='middle'>\
         <text x='34' y='14'>longshore</text><text x='95' y='14'>{word}</text></g></svg>"
    );
    // Unlike other responses, a badge has no header that forbids embedding it in other sites.
    let headers =
        [(CONTENT_TYPE, "image/svg+xml"), (CACHE_CONTROL, "no-cache"), (CONTENT_SECURITY_POLICY, "default-src 'none'")];
    Ok((headers, picture).into_response())
}

/// Computes a branch's status. Takes each pipeline file's latest run for a push to the branch, and returns the worst
/// result. Cancelled runs and infrastructure failures are ignored.
pub(crate) async fn status(
    service: &Service,
    repository: &Repository,
    branch: &str,
    file: Option<String>,
) -> Result<Option<Status>, ApiError> {
    let labels = [(REPOSITORY, repository.label()), (BRANCH, branch), (EVENT, EventName::Push.word())];
    let labels = labels.into_iter().chain(file.as_deref().map(|file| (FILE, file)));
    let filter = RunFilter::labelled(labels);
    let runs = service.list_own_runs(&filter, RUNS).await?;
    let mut seen = BTreeSet::new();
    let overview = service.store.get::<Overviews>(&repository.id).await?.unwrap_or_default();
    // Ignore removed pipeline files, whose last run would otherwise count for ever.
    let exists =
        |file: &String| branch != overview.default_branch || overview.pipelines.iter().any(|it| it.file == *file);
    let judged = runs.iter().filter(|run| {
        matches!(run.outcome, Some(RunOutcome::Passed | RunOutcome::Failed | RunOutcome::TimedOut))
            && !run.labels.contains_key(REPEATS)
            && run.labels.get(FILE).is_some_and(|file| exists(file) && seen.insert(file))
    });
    Ok(judged.map(Status::of_run).min_by_key(|status| status.class))
}
