//! Serves ranges of lines, search results and an outline of one attempt's log, so that a log viewer never has to load
//! the whole log.

use std::sync::Arc;

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use longshore_core::view::StepPhase;
use longshore_http::ApiError;
use longshore_protocol::{Attempt, RunId, StepName};
use longshore_service::caller::Caller;
use longshore_service::runs::steps::known_name;
use longshore_service::{Service, ServiceError};
use longshore_storage::logs::reader::LogReader;
use longshore_storage::logs::scan;
use longshore_storage::store::log_rows::Selection;
use longshore_wire::logs::event::LogEvent;
use longshore_wire::logs::{LogLines, LogMatches, LogOutline};
use schemars::JsonSchema;
use serde::Deserialize;

use super::named_log::find_log;

/// The default and the maximum number of lines in a response.
const LINES: usize = 200;
const LINES_MAX: usize = 5_000;

/// The approximate size limit for a response. A limit on lines is not enough, because a single line can have 64 KiB.
const BYTES_MAX: usize = 2 * 1024 * 1024;

/// The position at which to start reading.
#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct Place {
    /// The attempt whose log is read. The default is the latest attempt.
    attempt: Option<Attempt>,
    /// The first line, counted from 1.
    from: Option<u64>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct Limit {
    /// The number of lines to return. The default is 200, and the maximum is 5,000.
    limit: Option<usize>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct Search {
    /// The text to find. Case and colours make no difference.
    #[schemars(length(min = 1))]
    text: String,
}

type StepPath = Result<Path<(RunId, StepName)>, PathRejection>;

pub(crate) async fn lines(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: StepPath,
    place: Result<Query<Place>, QueryRejection>,
    limit: Result<Query<Limit>, QueryRejection>,
) -> Result<Json<LogLines>, ApiError> {
    let limit = limit?.limit.unwrap_or(LINES).clamp(1, LINES_MAX);
    let OpenedLog { mut reader, total, closed, .. } = open(&service, &caller, path, place).await?;
    let mut events = Vec::new();
    let mut bytes = 0;
    loop {
        let page = reader.next_lines().await?;
        if page.is_empty() {
            return Ok(Json(LogLines { events, total, closed }));
        }
        for (_, event) in page {
            bytes += if let LogEvent::Line(line) = &event { line.data.0.len() } else { 0 };
            events.push(event);
            if events.len() == limit || bytes >= BYTES_MAX {
                return Ok(Json(LogLines { events, total, closed }));
            }
        }
    }
}

pub(crate) async fn search(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: StepPath,
    place: Result<Query<Place>, QueryRejection>,
    search: Result<Query<Search>, QueryRejection>,
) -> Result<Json<LogMatches>, ApiError> {
    let Query(Search { text }) = search?;
    if text.is_empty() {
        return Err(ServiceError::BadRequest("`text` is empty".to_owned()).into());
    }
    let OpenedLog { reader, from, .. } = open(&service, &caller, path, place).await?;
    Ok(Json(scan::search(reader, from, &text).await?))
}

pub(crate) async fn outline(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: StepPath,
    place: Result<Query<Place>, QueryRejection>,
) -> Result<Json<LogOutline>, ApiError> {
    let OpenedLog { reader, from, .. } = open(&service, &caller, path, place).await?;
    Ok(Json(scan::outline(reader, from).await?))
}

struct OpenedLog {
    /// A reader positioned at line `from`.
    reader: LogReader,
    from: u64,
    total: u64,
    closed: bool,
}

/// Opens the requested log. An attempt that has not started has an empty log.
async fn open(
    service: &Service,
    caller: &Caller,
    path: StepPath,
    place: Result<Query<Place>, QueryRejection>,
) -> Result<OpenedLog, ApiError> {
    let Path((run, step)) = path?;
    let Query(place) = place?;
    let store = service.run_of(caller, run).await?.store;
    let step = known_name(&*store, run, step).await?;
    let log = find_log(&*store, run, &step).await?.ok_or(ServiceError::NotFound("step"))?;
    let attempt = place.attempt.or(log.attempts.last().map(|view| view.attempt)).unwrap_or(Attempt::FIRST);
    let view = log.attempts.iter().find(|view| view.attempt == attempt);
    // `closed` is read before the lines are counted, so that the count is final if the log is reported as closed.
    let closed = view.map_or(log.phase == StepPhase::Settled, |view| view.log_closed);
    let last = store.row_of_line(log.execution, attempt, u64::MAX).await?;
    let total = last.map_or(0, |row| (row.first_line + row.lines).saturating_sub(1));
    let from = place.from.unwrap_or(1).clamp(1, total + 1);
    let selection = Selection { run, execution: Some(log.execution), attempt: Some(attempt) };
    let reader = LogReader::new(store, service.chunks.clone(), selection);
    Ok(OpenedLog { reader: reader.from_line(log.execution, attempt, from).await?, from, total, closed })
}
