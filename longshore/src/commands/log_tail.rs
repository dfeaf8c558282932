//! Fetches the details that are printed for a failed step: the last lines of its log, its first error, and its failed
//! tests.

use std::time::Duration;

use longshore_client::logs::LogItem;
use longshore_client::stream::Next;
use longshore_client::{Client, ClientError, LogQuery};
use longshore_core::view::RunView;
use longshore_protocol::{RunId, StepName};
use longshore_wire::format::count;
use longshore_wire::logs::LogExcerpt;

use crate::render::reports;
use crate::render::sanitize::sanitize;
use crate::render::steps::TAIL_LINES;
use crate::render::style::Style;

/// Printed instead of a log that cannot be read.
pub(super) const NOT_READABLE: &str = "(log not readable)";

/// The timeout for fetching a log. It is short, because the log is the only thing that the command still has to print.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the last lines of a step's log, sanitized for a terminal. Returns `None` if the log cannot be read, for
/// example because of a disk failure or an unresponsive coordinator.
pub(super) async fn log_tail(client: &Client, run: RunId, step: &StepName) -> Option<Vec<String>> {
    let timed_out = |_| Err(ClientError::BadResponse { reason: "it took too long".to_owned() });
    let read = tokio::time::timeout(TIMEOUT, read(client, run, step)).await.unwrap_or_else(timed_out);
    read.inspect_err(|error| tracing::info!(%step, %error, "cannot read a log")).ok()
}

/// Returns the first error in a step's log, with its surrounding lines. The result is empty if the error is within the
/// last [`TAIL_LINES`] lines, which are printed anyway. It is also empty if the coordinator is too old to report the
/// first error.
pub(crate) async fn cause_lines(client: &Client, run: RunId, step: &StepName) -> Vec<String> {
    let Ok(Ok(LogExcerpt { cause: Some(cause), lines, .. })) =
        tokio::time::timeout(TIMEOUT, client.excerpt(run, step)).await
    else {
        return Vec::new();
    };
    let last = lines.iter().rev().find_map(|line| line.n).unwrap_or(0);
    let before_tail = last.saturating_sub(TAIL_LINES as u64);
    let context = lines.iter().take_while(|line| cause <= before_tail && line.n.is_some_and(|n| n <= before_tail));
    let mut texts: Vec<_> = context.clone().map(|line| sanitize(line.text.as_bytes(), false)).collect();
    let left_out = context.last().and_then(|line| line.n).map(|end| before_tail - end).filter(|count| *count > 0);
    texts.extend(left_out.map(|lines| format!("… {} more", count(lines))));
    texts
}

/// Formats the run's test results. The text is empty if the run has no test reports, or if they cannot be read.
pub(crate) async fn tests_text(client: &Client, run: &RunView, style: Style) -> String {
    if run.steps.iter().all(|step| step.outputs.as_ref().is_none_or(|outputs| outputs.tests.is_none())) {
        return String::new();
    }
    let read = tokio::time::timeout(TIMEOUT, client.tests(run.summary.run)).await;
    read.ok().and_then(Result::ok).map_or_default(|tests| reports::text(&tests, style))
}

async fn read(client: &Client, run: RunId, step: &StepName) -> Result<Vec<String>, ClientError> {
    let tail = Some(TAIL_LINES as u64);
    let query = LogQuery { step: Some(step.to_string()), tail, ..LogQuery::default() };
    let mut log = client.logs(run, &query);
    let mut lines = Vec::new();
    loop {
        // Do not reconnect if the stream breaks, because an unreadable log would fail at the same position again.
        let Next::Item((_, item)) = log.next().await? else {
            return Err(ClientError::BadResponse { reason: "it ended early".to_owned() });
        };
        match item {
            LogItem::Lines(some) => lines.extend(some.tail(TAIL_LINES).into_iter().map(|line| sanitize(line, false))),
            LogItem::Gap(gap) => lines.push(gap.text),
            // Unfinished lines are sent only on request, and this query does not request them.
            LogItem::Partial(_) => {}
            LogItem::End => return Ok(lines),
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::body::{Body, Bytes};
    use axum::routing::get;
    use futures_util::{StreamExt as _, stream};
    use longshore_client::Transport;
    use longshore_core::view::Missing;
    use longshore_protocol::Attempt;
    use longshore_wire::logs::event::LogEvent;

    use super::*;

    /// The tail of a log that sends these events and then closes, or stays silent.
    async fn tail_of(events: &[LogEvent], closes: bool) -> Option<Vec<String>> {
        let data = |event| format!("data: {}\n\n", serde_json::to_string(event).unwrap());
        let text = Bytes::from(events.iter().map(data).collect::<String>());
        let answer = async move || {
            let text = stream::iter([Ok::<_, std::io::Error>(text)]);
            if closes { Body::from_stream(text) } else { Body::from_stream(text.chain(stream::pending())) }
        };
        let router = Router::new().route("/v1/runs/{run}/logs", get(answer));
        log_tail(&Client::new(Transport::in_process(router)), RunId::new(), &"a".into()).await
    }

    #[tokio::test(start_paused = true)]
    async fn an_unreadable_log_does_not_delay_the_command() {
        let step = "a".into();
        let text = "oh".to_owned();
        let gap = LogEvent::Gap { step, attempt: Attempt::FIRST, gap: Missing::EndUnknown, text };
        assert_eq!(tail_of(&[gap.clone(), LogEvent::End], true).await, Some(vec!["oh".to_owned()]));
        assert_eq!(tail_of(std::slice::from_ref(&gap), true).await, None, "it ended early");
        assert_eq!(tail_of(&[gap], false).await, None, "it is silent");
    }
}
