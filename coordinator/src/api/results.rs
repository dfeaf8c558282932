//! The results of rows: all of them as a file, their summary, one page of them, and what has changed since another run.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use futures_util::TryStreamExt as _;
use longshore_core::view::StepView;
use longshore_pipeline::select_names;
use longshore_protocol::{RunId, StepName};
use schemars::JsonSchema;
use serde::Deserialize;

use super::auth::Caller;
use super::error::ApiError;
use super::find::FoundRun;
use super::paging::page_size;
use super::state::ApiState;
use super::steps::step_of;
use crate::results::{
    self, Change, ChangeCursor, ChangeList, Format, Member, Order, Record, RowFilter, RowList, RowState, Summaries,
    SummaryOptions,
};

/// Which steps the client wants.
#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Steps {
    /// A step, all instances of a matrix step, or those that match a pattern. Without it, all steps with rows.
    step: Option<String>,
}

/// In which form.
#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Form {
    /// Without it, `jsonl`.
    format: Option<Format>,
}

/// What a summary has beyond the usual.
#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Summarized {
    /// Also for each value of this field of the rows.
    by: Option<String>,
    /// The k of pass@k, such as `1,3,10`. Without it: 1, 2, 5, 10, 50, 100 and the step's `repeat`.
    k: Option<String>,
}

/// Which rows the client wants.
#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Wanted {
    /// Only rows that count like this, or are open.
    verdict: Option<RowState>,
    /// Only the repeats of the row with this key.
    key: Option<String>,
    /// Only rows whose key begins like this. They are listed by key.
    prefix: Option<String>,
    /// Without it, by number.
    order: Option<Order>,
    /// Reverses the order.
    #[serde(default)]
    descending: bool,
}

/// What the rows are compared with.
#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Against {
    /// The other run. Without it, this one.
    against: Option<RunId>,
    /// Its step. Without it, the one of the same name.
    against_step: Option<StepName>,
}

/// Which page.
#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Paged {
    /// How many at most: 50, or up to 1,000.
    limit: Option<u32>,
    /// The `next_cursor` of the page before.
    cursor: Option<String>,
}

type Asked<T> = Result<Query<T>, QueryRejection>;

pub(super) async fn export(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
    steps: Asked<Steps>,
    form: Asked<Form>,
) -> Result<Response, ApiError> {
    let (Path(run), Query(steps), format) = (run?, steps?, form?.format.unwrap_or_default());
    let members = members(&state.run_of(&caller, run).await?, steps.step.as_deref()).await?;
    // The status is sent already. An error breaks the connection, so that nobody takes a part for the whole.
    let pieces = results::export(members, state.blobs.clone(), format)
        .inspect_err(move |error| tracing::warn!(%error, %run, "a stream of results ended early"));
    Ok(([(CONTENT_TYPE, format.media_type())], Body::from_stream(pieces)).into_response())
}

pub(super) async fn summary(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
    steps: Asked<Steps>,
    summarized: Asked<Summarized>,
) -> Result<Json<Summaries>, ApiError> {
    let (Path(run), Query(steps), Query(Summarized { by, k })) = (run?, steps?, summarized?);
    let k = k.iter().flat_map(|list| list.split(',')).map(|k| k.trim().parse().ok().filter(|k| *k > 0));
    let wrong = || ApiError::BadRequest("`k` must be numbers from 1 with commas between them".to_owned());
    let options = SummaryOptions { by, k: k.collect::<Option<_>>().ok_or_else(wrong)? };
    let mut summaries = Vec::new();
    for member in members(&state.run_of(&caller, run).await?, steps.step.as_deref()).await? {
        summaries.push(results::summarize(&member, &state.blobs, &options).await?);
    }
    Ok(Json(Summaries { steps: summaries }))
}

pub(super) async fn rows(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
    wanted: Asked<Wanted>,
    paged: Asked<Paged>,
) -> Result<Json<RowList>, ApiError> {
    let (Path((run, step)), Query(wanted), Query(paged)) = (path?, wanted?, paged?);
    let (member, _) = member(&state.run_of(&caller, run).await?, step).await?;
    let Wanted { verdict, key, prefix, order, descending } = wanted;
    if (key.is_some() || prefix.is_some()) && order.is_some_and(|order| order != Order::Key) {
        return Err(ApiError::BadRequest("with `key` or `prefix`, the `order` is `key`".to_owned()));
    }
    let after = paged.cursor.as_deref().map(str::parse).transpose().map_err(ApiError::BadRequest)?;
    let filter = RowFilter { state: verdict, key, prefix, order: order.unwrap_or_default(), descending, after };
    let (rows, next) = results::list(&member, &filter, page_size(paged.limit)).await?;
    Ok(Json(RowList { rows: rows.into_iter().map(Record::of).collect(), next_cursor: next.map(|it| it.to_string()) }))
}

pub(super) async fn changes(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
    against: Asked<Against>,
    paged: Asked<Paged>,
) -> Result<Json<ChangeList>, ApiError> {
    let (Path((run, step)), Query(Against { against, against_step }), Query(paged)) = (path?, against?, paged?);
    let (now, _) = member(&state.run_of(&caller, run).await?, step).await?;
    if against.is_none() && against_step.is_none() {
        return Err(ApiError::BadRequest("name another run as `against`, or a step as `against_step`".to_owned()));
    }
    let step = against_step.unwrap_or_else(|| now.step.clone());
    let (before, _) = state.other_member(&caller, against.unwrap_or(run), step).await?;
    let from = paged.cursor.as_deref().map(str::parse).transpose().map_err(ApiError::BadRequest)?;
    if paged.cursor.is_none() {
        results::check_comparable(&now, &before, &state.blobs).await?;
    }
    let from = from.unwrap_or(ChangeCursor::first(Change::NewlyFails));
    Ok(Json(results::changes(&now, &before, from, page_size(paged.limit)).await?))
}

impl ApiState {
    /// The step that another one is compared with.
    pub(crate) async fn other_member(
        &self,
        caller: &Caller,
        run: RunId,
        step: StepName,
    ) -> Result<(Member, StepView), ApiError> {
        match member(&self.run_of(caller, run).await?, step).await {
            Err(ApiError::NotFound(_)) => Err(ApiError::NotFound("step with rows in the other run")),
            found => found,
        }
    }
}

async fn member(found: &FoundRun, typed: StepName) -> Result<(Member, StepView), ApiError> {
    let (_, view) = step_of(found, typed).await?;
    Ok((Member::of(&found.store, found.summary.run, &view).ok_or(ApiError::NotFound("step with rows"))?, view))
}

/// The steps with rows that a typed name, a matrix step's name or a pattern selects; at least one.
async fn members(found: &FoundRun, typed: Option<&str>) -> Result<Vec<Member>, ApiError> {
    let steps = found.view().await?.steps;
    let names = steps.iter().map(|step| step.step.as_str());
    let selected = typed.map_or_else(|| vec![true; steps.len()], |typed| select_names(typed, names));
    let selected = steps.iter().zip(selected).filter(|(_, is_selected)| *is_selected);
    let members: Vec<_> = selected.filter_map(|(step, _)| Member::of(&found.store, found.summary.run, step)).collect();
    if members.is_empty() { Err(ApiError::NotFound("step with rows")) } else { Ok(members) }
}
