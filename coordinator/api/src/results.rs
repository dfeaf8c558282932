//! Serves the results of data rows: as an export file, as a summary, page by page, or compared with another run.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use futures_util::TryStreamExt as _;
use longshore_http::ApiError;
use longshore_protocol::{RunId, StepName};
use longshore_service::caller::Caller;
use longshore_service::paging::page_size;
use longshore_service::results::{self, ChangeCursor, Format, Order, RowFilter, SummaryOptions};
use longshore_service::runs::rows::{member, members};
use longshore_service::{Service, ServiceError};
use longshore_storage::store::results::RowState;
use longshore_wire::results::record::Record;
use longshore_wire::results::summary::Summaries;
use longshore_wire::results::{Change, ChangeList, RowList};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::page_query::Page;

/// Which steps the client wants.
#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct Steps {
    /// A step name, a matrix name or a pattern. The default is all steps that have rows.
    step: Option<String>,
}

/// The format of an export.
#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct Form {
    /// The file format. The default is `jsonl`.
    format: Option<Format>,
}

/// The optional parts of a summary.
#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct Summarized {
    /// Also summarize the rows in groups, by the value of this field.
    by: Option<String>,
    /// The values of k for pass@k, such as `1,3,10`. The default is 1, 2, 5, 10, 50, 100 and the step's `repeat`.
    k: Option<String>,
}

/// Which rows the client wants.
#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct Wanted {
    /// Only rows with this verdict, or only rows that are still open.
    verdict: Option<RowState>,
    /// Only the repeats of the row with this key.
    key: Option<String>,
    /// Only rows whose key starts with this prefix. They are sorted by key.
    prefix: Option<String>,
    /// The sort order. By default, rows are sorted by number.
    order: Option<Order>,
    /// Reverses the order.
    #[serde(default)]
    descending: bool,
}

/// What the rows are compared with.
#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct Against {
    /// The run to compare with. The default is the same run.
    against: Option<RunId>,
    /// The step to compare with. The default is the step with the same name.
    against_step: Option<StepName>,
}

type Asked<T> = Result<Query<T>, QueryRejection>;

pub(crate) async fn export(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
    steps: Asked<Steps>,
    form: Asked<Form>,
) -> Result<Response, ApiError> {
    let Path(run) = run?;
    let Query(steps) = steps?;
    let format = form?.format.unwrap_or_default();
    let members = members(&service.run_of(&caller, run).await?, steps.step.as_deref()).await?;
    // An error after the HTTP status has been sent aborts the connection, so that a partial export cannot be mistaken
    // for a complete one.
    let pieces = results::export(members, service.blobs.clone(), format)
        .inspect_err(move |error| tracing::warn!(%error, %run, "a stream of results ended early"));
    Ok(([(CONTENT_TYPE, format.media_type())], Body::from_stream(pieces)).into_response())
}

pub(crate) async fn summary(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
    steps: Asked<Steps>,
    summarized: Asked<Summarized>,
) -> Result<Json<Summaries>, ApiError> {
    let Path(run) = run?;
    let Query(steps) = steps?;
    let Query(Summarized { by, k }) = summarized?;
    let k = k.iter().flat_map(|list| list.split(',')).map(|k| k.trim().parse().ok().filter(|k| *k > 0));
    let wrong =
        || ServiceError::BadRequest("`k` must be a comma-separated list of numbers, each at least 1".to_owned());
    let options = SummaryOptions { by, k: k.collect::<Option<_>>().ok_or_else(wrong)? };
    let mut summaries = Vec::new();
    for member in members(&service.run_of(&caller, run).await?, steps.step.as_deref()).await? {
        summaries.push(results::summarize(&member, &service.blobs, &options).await?);
    }
    Ok(Json(Summaries { steps: summaries }))
}

pub(crate) async fn rows(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
    wanted: Asked<Wanted>,
    paged: Asked<Page>,
) -> Result<Json<RowList>, ApiError> {
    let Path((run, step)) = path?;
    let Query(wanted) = wanted?;
    let Query(paged) = paged?;
    let (member, _) = member(&service.run_of(&caller, run).await?, step).await?;
    let Wanted { verdict, key, prefix, order, descending } = wanted;
    if (key.is_some() || prefix.is_some()) && order.is_some_and(|order| order != Order::Key) {
        return Err(ServiceError::BadRequest("with `key` or `prefix`, `order` must be `key`".to_owned()).into());
    }
    let after = paged.cursor.as_deref().map(str::parse).transpose().map_err(ServiceError::BadRequest)?;
    let filter = RowFilter { state: verdict, key, prefix, order: order.unwrap_or_default(), descending, after };
    let (rows, next) = results::list(&member, &filter, page_size(paged.limit)).await?;
    Ok(Json(RowList { rows: rows.into_iter().map(Record::of).collect(), next_cursor: next.map(|it| it.to_string()) }))
}

pub(crate) async fn changes(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
    against: Asked<Against>,
    paged: Asked<Page>,
) -> Result<Json<ChangeList>, ApiError> {
    let Path((run, step)) = path?;
    let Query(Against { against, against_step }) = against?;
    let Query(paged) = paged?;
    let (now, _) = member(&service.run_of(&caller, run).await?, step).await?;
    if against.is_none() && against_step.is_none() {
        return Err(
            ServiceError::BadRequest("name another run as `against`, or a step as `against_step`".to_owned()).into()
        );
    }
    let step = against_step.unwrap_or_else(|| now.step.clone());
    let (before, _) = service.other_member(&caller, against.unwrap_or(run), step).await?;
    let from = paged.cursor.as_deref().map(str::parse).transpose().map_err(ServiceError::BadRequest)?;
    if paged.cursor.is_none() {
        results::check_comparable(&now, &before, &service.blobs).await?;
    }
    let from = from.unwrap_or(ChangeCursor::first(Change::NewlyFails));
    Ok(Json(results::changes(&now, &before, from, page_size(paged.limit)).await?))
}
