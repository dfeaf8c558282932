//! Streams the changes of a run as server-sent events. Each event's id is the sequence number of its change, so a
//! client can resume exactly where it stopped by sending `Last-Event-ID`.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::response::Sse;
use axum::response::sse::{Event, KeepAlive};
use futures_util::{Stream, stream};
use longshore_http::ApiError;
use longshore_protocol::RunId;
use longshore_service::caller::Caller;
use longshore_service::runs::wake::Wake;
use longshore_service::{Service, ServiceError};
use longshore_storage::store::runs::Changed;
use longshore_storage::store::{Store, StoreError};
use longshore_wire::runs::RunEvent;

/// Parses the optional `Last-Event-ID` header, which names the last event that the client received.
pub(crate) fn last_event_id<T: std::str::FromStr>(headers: &HeaderMap) -> Result<Option<T>, ApiError> {
    let Some(value) = headers.get("last-event-id") else { return Ok(None) };
    let parsed = value.to_str().ok().and_then(|text| text.parse().ok());
    Ok(parsed
        .map(Some)
        .ok_or_else(|| ServiceError::BadRequest("Last-Event-ID is not the id of an event".to_owned()))?)
}

/// Streams a run's changes. The stream starts with the run's whole state, or resumes after `Last-Event-ID`. It ends
/// once the run is settled and its logs are closed.
pub(crate) async fn follow(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
    headers: HeaderMap,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, ApiError> {
    let Path(run) = run?;
    let found = service.run_of(&caller, run).await?;
    if found.summary.interrupted && !found.is_own {
        // The process that executed this run has died, so the run will not change again. Return an error instead of a
        // stream, because a client keeps reconnecting to a stream that closes without an `end` event.
        return Err(ServiceError::OtherProcess(run).into());
    }
    let detached = found.summary.detached;
    let wake = service.wake(&found);
    let mut follower =
        Follower { store: found.store.clone(), run, wake, detached, seen: 0, next: VecDeque::new(), over: false };
    if let Some(seen) = last_event_id(&headers)? {
        follower.seen = seen;
    } else {
        let state = found.state().await?;
        follower.seen = state.change;
        follower.detached = state.view.summary.detached;
        follower.next.push_back((state.change, RunEvent::View { view: state.view }));
    }
    let events = stream::unfold(follower, async |mut follower| {
        let (id, event) = follower.next().await?;
        Some((Ok(sse(&id.to_string(), &event)), follower))
    });
    Ok(Sse::new(events).keep_alive(KeepAlive::default()))
}

/// Builds a server-sent event with this id and JSON data.
fn sse<T: serde::Serialize>(id: &str, event: &T) -> Event {
    // `json_data` cannot fail, because our own types always serialize, and their JSON has no line breaks.
    Event::default().id(id).json_data(event).expect("our types have string keys and no failing serializers")
}

/// Reads the changes of a run for one client.
struct Follower {
    store: Arc<dyn Store>,
    run: RunId,
    wake: Option<Wake>,
    /// Whether the run has ended while one of its commands is still running for other runs that will reuse the result.
    /// The value comes from the run's latest summary.
    detached: bool,
    /// The sequence number of the last change that was read.
    seen: u64,
    next: VecDeque<(u64, RunEvent)>,
    over: bool,
}

impl Follower {
    async fn next(&mut self) -> Option<(u64, RunEvent)> {
        loop {
            if let Some(event) = self.next.pop_front() {
                return Some(event);
            }
            if self.over {
                return None;
            }
            match self.read().await {
                Ok(true) => {}
                Ok(false) => match &mut self.wake {
                    Some(wake) => self.over = !wake.wait().await,
                    None => self.over = true,
                },
                Err(error) => {
                    // The HTTP status has already been sent, so the stream just ends and the client reconnects.
                    tracing::warn!(%error, run = %self.run, "a stream of events ended early");
                    return None;
                }
            }
        }
    }

    /// Reads new changes. `false` if there are none.
    async fn read(&mut self) -> Result<bool, StoreError> {
        let (changes, done) = self.store.changes_after(self.run, self.seen).await?;
        for (change, what) in changes {
            self.seen = change;
            let event = match what {
                Changed::Run(run) => {
                    self.detached = run.detached;
                    RunEvent::Run { run }
                }
                Changed::Step(step) => RunEvent::Step { step },
            };
            self.next.push_back((change, event));
        }
        if done || self.detached {
            self.next.push_back((self.seen, RunEvent::End));
            self.over = true;
        }
        Ok(!self.next.is_empty())
    }
}
