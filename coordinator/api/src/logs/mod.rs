//! Serves logs as plain text, as server-sent events, or as stored [`parts`]. With events and parts, a client can resume
//! exactly where it stopped.

mod audience;
mod late_ends;
mod log_events;
pub(crate) mod log_lines;
mod log_stream;
mod named_log;
mod presence;

use std::convert::Infallible;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;
use longshore_http::ApiError;
use longshore_http::forwarder::{FORWARDED, Forwarder};
use longshore_protocol::{Attempt, RunId, StepName};
use longshore_service::caller::Caller;
use longshore_service::runs::find::FoundRun;
use longshore_service::runs::steps::known_name;
use longshore_service::{Service, ServiceError};
use longshore_storage::logs::reader::{LogReader, Position};
use longshore_storage::store::StoreError;
use longshore_storage::store::log_rows::Selection;
use longshore_wire::logs::parts::{self, LogPart};
use longshore_wire::logs::text::Text;
use schemars::JsonSchema;
use serde::Deserialize;

use self::audience::Audiences;
use self::log_events::Events;
use self::log_stream::{Followed, LogStream, Partials};
use self::named_log::find_log;
use self::presence::Presence;
use crate::events::last_event_id;

/// About how many raw bytes are sent at once.
const PIECE_BYTES: usize = 64 * 1024;

/// The clients that are following logs, by the format that they receive.
pub(crate) struct LogFollowers {
    events: Audiences<Events>,
    parts: Audiences<LogPart>,
    /// Reaches the leader, if there can be a standby.
    forwarder: Option<Forwarder>,
}

impl LogFollowers {
    pub(crate) fn new(forwarder: Option<Forwarder>) -> Self {
        Self { events: Audiences::default(), parts: Audiences::default(), forwarder }
    }
}

/// Which lines the client wants.
#[derive(Debug, Default, Deserialize, JsonSchema)]
pub(crate) struct Wanted {
    /// Only lines of this step, rebuild or row (`solve#17`). The default is all steps, without their rows.
    step: Option<StepName>,
    /// Only lines of this attempt of the step. The default is all attempts.
    attempt: Option<Attempt>,
    /// Start at this line, counted from 1. Needs `step`. Without `attempt`, the latest attempt is read.
    from: Option<u64>,
    /// Start this many lines before the current end.
    tail: Option<u64>,
    /// Keep the stream open, and send new lines as they arrive.
    #[serde(default)]
    follow: bool,
    /// Also send unfinished lines. Needs `follow`.
    #[serde(default)]
    partial: bool,
}

/// Answers with [`parts`] or SSE if the client accepts one of them, else with `text/plain`.
pub(crate) async fn logs(
    State(service): State<Arc<Service>>,
    State(followers): State<Arc<LogFollowers>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
    wanted: Result<Query<Wanted>, QueryRejection>,
    request: Parts,
) -> Result<Response, ApiError> {
    let Path(run) = run?;
    let Query(mut wanted) = wanted?;
    let found = service.run_of(&caller, run).await?;
    if let Some(step) = wanted.step.take() {
        wanted.step = Some(known_name(&*found.store, run, step).await?);
    }
    // Subscribe before the logs are first read, so that no change is missed.
    let mut wake = if wanted.follow { service.wake(&found) } else { None };
    let live = service.live.as_ref().filter(|_| wanted.follow && wanted.partial);
    let steps = match &wanted.step {
        None if live.is_some() => found.view().await?.steps.into_iter().map(|step| step.step).collect(),
        step => Vec::from_iter(step.clone()),
    };
    let partials = live.map(|live| Partials::of(Arc::clone(&live.feed), steps.into_iter()));
    let late = match wake {
        Some(_) => Vec::new(),
        None => late_ends::wait(&service, &found, wanted.step.as_ref(), wanted.attempt).await?,
    };
    let (reader, selection) = reader(&service, &found, &wanted, last_event_id(&request.headers)?).await?;
    let accepted = request.headers.get(ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned();
    let feed = service.live.as_ref().map(|live| &live.feed).filter(|_| wake.is_some());
    if let (Some(wake), Some(feed), Some(execution)) = (&mut wake, feed, selection.execution) {
        wake.narrow_to_log(feed, execution);
    }
    if let Some(feed) = feed.filter(|_| request.headers.contains_key(FORWARDED))
        && let Some(wake) = wake
    {
        return Ok(presence::to_standby(feed.followers.add(&selection), wake));
    }
    let presence = feed.map(|feed| Presence::new(feed, &selection, followers.forwarder.clone(), request));
    let one_step = wanted.step.is_some();
    let followed = Followed { store: found.store.clone(), selection, step: wanted.step, late, _presence: presence };
    Ok(if accepted.contains(parts::MEDIA_TYPE) {
        as_parts(LogStream::new(reader, wake, partials, followed, &followers.parts))
    } else if accepted.contains("text/event-stream") {
        as_events(LogStream::new(reader, wake, partials, followed, &followers.events))
    } else {
        as_text(LogStream::new(reader, wake, partials, followed, &followers.parts), run, one_step)
    })
}

/// Creates a log reader that starts at the requested position. Also returns which logs the reader covers.
async fn reader(
    service: &Service,
    found: &FoundRun,
    wanted: &Wanted,
    seen: Option<Position>,
) -> Result<(LogReader, Selection), ApiError> {
    let run = found.summary.run;
    let mut selection = Selection { run, execution: None, attempt: wanted.attempt };
    let mut newest = Attempt::FIRST;
    match &wanted.step {
        Some(step) => {
            let log = find_log(&*found.store, run, step).await?.ok_or(ServiceError::NotFound("step"))?;
            if log.has_rows {
                let why = format!("`{step}` has a log for each of its rows: name one, such as `{step}#1`");
                return Err(ServiceError::BadRequest(why).into());
            }
            selection.execution = Some(log.execution);
            newest = log.attempts.last().map_or(newest, |attempt| attempt.attempt);
        }
        None if wanted.attempt.is_some() || wanted.from.is_some() => {
            return Err(ServiceError::BadRequest("`attempt` and `from` need a `step`".to_owned()).into());
        }
        None => {}
    }
    if let (Some(_), None) = (wanted.from, wanted.attempt) {
        selection.attempt = Some(newest);
    }
    let reader = LogReader::new(found.store.clone(), service.chunks.clone(), selection.clone());
    let reader = match (seen, wanted.from, wanted.tail, selection.execution, selection.attempt) {
        // A reconnecting client repeats its query, so its last position takes precedence over `from` and `tail`.
        (Some(seen), ..) => reader.after(seen),
        (None, Some(_), Some(_), ..) => {
            return Err(ServiceError::BadRequest("use either `from` or `tail`, not both".to_owned()).into());
        }
        (None, Some(n), None, Some(execution), Some(attempt)) => reader.from_line(execution, attempt, n.max(1)).await?,
        (None, None, Some(tail), ..) => reader.tail(tail).await?,
        _ => reader,
    };
    Ok((reader, selection))
}

fn as_parts(log: LogStream<LogPart>) -> Response {
    let parts = stream::unfold(log, async |mut log| {
        let (position, part) = log.next().await?;
        Some((Ok::<_, Infallible>(parts::encode(&position.to_string(), &part)), log))
    });
    ([(CONTENT_TYPE, parts::MEDIA_TYPE)], Body::from_stream(parts)).into_response()
}

fn as_events(log: LogStream<Events>) -> Response {
    let events = stream::unfold(log, async |mut log| {
        let (position, events) = log.next().await?;
        Some((Ok::<_, Infallible>(events.into_bytes(position)), log))
    });
    ([(CONTENT_TYPE, "text/event-stream"), (CACHE_CONTROL, "no-cache")], Body::from_stream(events)).into_response()
}

fn as_text(log: LogStream<LogPart>, run: RunId, one_step: bool) -> Response {
    let pieces = stream::unfold((log, Text::default()), move |(mut log, mut text)| async move {
        match next_piece(&mut log, &mut text, one_step).await? {
            Ok(piece) => Some((Ok::<_, Infallible>(Bytes::from(piece)), (log, text))),
            Err(error) => {
                // The HTTP status has already been sent, so the stream can only end.
                tracing::warn!(%error, %run, "a stream of logs ended early");
                None
            }
        }
    });
    ([(CONTENT_TYPE, "text/plain; charset=utf-8")], Body::from_stream(pieces)).into_response()
}

/// Waits for log text, and combines all text that is available into one chunk. Sending one HTTP frame per line would
/// dominate the cost of the stream.
async fn next_piece(
    log: &mut LogStream<LogPart>,
    text: &mut Text,
    one_step: bool,
) -> Option<Result<Vec<u8>, StoreError>> {
    let mut piece = Vec::new();
    while piece.is_empty() {
        let mut next = Some(log.next().await?);
        while let Some((_, part)) = next {
            if let Err(error) = write_part(&part, one_step, text, &mut piece) {
                return Some(Err(error));
            }
            next = if piece.len() < PIECE_BYTES { log.ready() } else { None };
        }
    }
    text.cut(&mut piece);
    Some(Ok(piece))
}

/// Writes a batch of log lines as plain text. Each line is prefixed with its step's name, unless `one_step` is set.
fn write_part(part: &LogPart, one_step: bool, text: &mut Text, out: &mut Vec<u8>) -> Result<(), StoreError> {
    let prefix = |step: &StepName| if one_step { None } else { Some(format!("{step} | ")) };
    match part {
        LogPart::Lines(lines) => {
            text.lines(&lines.step, lines.attempt, &lines.runs()?, prefix(&lines.step).as_deref(), out);
        }
        LogPart::Partial(line) => text.partial(line, prefix(&line.step).as_deref(), out),
        LogPart::Gap { step, text: words, .. } => {
            text.own_line(out);
            out.extend_from_slice(prefix(step).unwrap_or_default().as_bytes());
            out.extend_from_slice(words.as_bytes());
            out.push(b'\n');
        }
        LogPart::End | LogPart::Idle => {}
    }
    Ok(())
}
