//! `docker events`. Compose follows them to learn that a container has started or ended.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use futures_util::stream;
use serde_json::json;

use super::lists::has_label;
use super::request::{Options, Shared};
use crate::body::refusal;
use crate::container::Event;
use crate::error::{Error, Result};

/// The actions that containers [report](crate::container::Container::report).
const ACTIONS: &str = "create start die destroy pause unpause health_status";

pub(super) async fn follow(State(table): Shared, options: Options) -> Result<impl IntoResponse> {
    let filters = options.filters(&["container", "event", "label", "type"])?;
    for (filter, served) in [("type", "container"), ("event", ACTIONS)] {
        let mut values = filters.get(filter).into_iter().flatten();
        if let Some(other) = values.find(|value| served.split(' ').all(|it| it != kind(value))) {
            return Err(refusal(&format!("{filter}={other}"), " as a filter of events"));
        }
    }
    let lines = stream::try_unfold((table.events.subscribe(), filters), async |(mut events, filters)| {
        loop {
            // A client that has fallen behind gets a broken response, and not a gap.
            let event = events.recv().await.map_err(Error::interrupted)?;
            if is_wanted(&event, &filters) {
                return Result::Ok(Some((line(&event), (events, filters))));
            }
        }
    });
    Ok(([(CONTENT_TYPE, "application/json")], Body::from_stream(lines)))
}

fn is_wanted(event: &Event, filters: &BTreeMap<String, Vec<String>>) -> bool {
    filters.iter().all(|(filter, values)| {
        let mut values = values.iter();
        match filter.as_str() {
            "container" => values.any(|it| event.id.starts_with(it) || event.attributes["name"].starts_with(it)),
            "event" => values.any(|it| *it == event.action || it == kind(&event.action)),
            "label" => values.all(|it| has_label(&event.attributes, it)),
            _ => true,
        }
    })
}

/// An action without its detail, as in `health_status: healthy`.
fn kind(action: &str) -> &str {
    action.split(':').next().unwrap_or_default()
}

fn line(Event { id, action, attributes, time }: &Event) -> String {
    let event = json!({
        "Type": "container",
        "Action": action,
        "Actor": { "ID": id, "Attributes": attributes },
        "status": action,
        "id": id,
        "from": attributes["image"],
        "scope": "local",
        "time": time.as_second(),
        "timeNano": time.as_microsecond() * 1000,
    });
    format!("{event}\n")
}
