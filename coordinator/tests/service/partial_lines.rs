//! Unfinished lines: shown as they grow, stored when they end.

use longshore_protocol::output::{Ending, Offsets, Segment, Stream};
use longshore_protocol::{Attempt, Outcome};
use serde_json::Value;

use crate::support::{Fleet, ONE_STEP, ScriptedWorker, claim, line};

/// The beginning of a line at this offset.
fn partial(offset: u64, text: &str) -> Vec<Segment> {
    vec![Segment { stream: Stream::Stdout, offset, at_ms: 1, ending: Ending::Split, bytes: text.into() }]
}

/// Type and text of an event.
fn summary(event: &Value) -> (&str, &str) {
    (event["type"].as_str().unwrap(), event["text"].as_str().unwrap_or_default())
}

#[tokio::test]
async fn an_unfinished_line_is_shown_and_never_twice() {
    let fleet = Fleet::start().await;
    let mut worker = ScriptedWorker::join(&fleet, "w1").await;
    let run = fleet.submitted(ONE_STEP).await;
    let job = worker.next_job().await;
    worker.started(&job).await;
    let path = format!("/v1/runs/{run}/logs?step=build&follow=true");
    let mut events = fleet.events(&format!("{path}&partial=true"), None).await;
    worker.output_with_partial(&claim(&job), vec![line(0, "begun")], partial(6, "wait")).await;
    assert_eq!(summary(&events.next().await.unwrap().1), ("line", "begun"));
    let (place, event) = events.next().await.unwrap();
    assert_eq!((event["type"].as_str(), event["text"].as_str()), (Some("partial"), Some("wait")));
    // A repeated partial line is not shown again. A partial line after missing output is not shown at all.
    worker.output_with_partial(&claim(&job), vec![], partial(6, "wait")).await;
    worker.output_with_partial(&claim(&job), vec![], partial(99, "later")).await;
    worker.output_with_partial(&claim(&job), vec![], partial(6, "waiting...")).await;
    assert_eq!(summary(&events.next().await.unwrap().1), ("partial", "waiting..."));
    // A new reader gets the partial line too, even if it resumes after the earlier part.
    let mut late = fleet.events(&format!("{path}&partial=true"), Some(&place)).await;
    assert_eq!(summary(&late.next().await.unwrap().1), ("partial", "waiting..."));
    // Once the line has ended, a late part of it is not shown.
    worker.output(&claim(&job), vec![line(6, "waiting... ready")]).await;
    worker.output_with_partial(&claim(&job), vec![], partial(6, "waiting... re")).await;
    worker.output(&claim(&job), vec![line(23, "end")]).await;
    worker.finished(&job, Outcome::Passed, Offsets { stdout: 27, stderr: 0 }).await;
    let rest = [("line", "waiting... ready"), ("line", "end"), ("end", "")];
    for events in [events, late] {
        assert_eq!(events.rest().await.iter().map(|(_, event)| summary(event)).collect::<Vec<_>>(), rest);
    }
    // Without `partial=true`, and in plain text, there are only whole lines.
    let lines = fleet.events(&path, None).await.rest().await;
    assert_eq!(
        lines.iter().map(|(_, event)| summary(event)).collect::<Vec<_>>(),
        [&[("line", "begun")][..], &rest].concat()
    );
    assert_eq!(fleet.text(&format!("{path}&partial=true")).await, b"begun\nwaiting... ready\nend\n");
}

/// People have seen the beginning of the line, and the rest will never come.
#[tokio::test]
async fn the_unfinished_line_of_a_lost_worker_stays_in_the_log() {
    let fleet = Fleet::start_with(|config| config.core.lease_ticks = 20).await;
    let mut silent = ScriptedWorker::join(&fleet, "w1").await;
    let run = fleet.submitted(ONE_STEP).await;
    let job = silent.next_job().await;
    silent.started(&job).await;
    silent.output_with_partial(&claim(&job), vec![line(0, "begun")], partial(6, "waiting...")).await;
    assert_eq!(job.attempt, Attempt::FIRST);
    let mut events = fleet.events(&format!("/v1/runs/{run}/logs?step=build&attempt=1&follow=true"), None).await;
    assert_eq!(summary(&events.next().await.unwrap().1), ("line", "begun"));
    let (_, last) = events.next().await.unwrap();
    assert_eq!((last["text"].as_str(), last["ending"].as_str()), (Some("waiting..."), Some("eof")));
    let (_, gap) = events.next().await.unwrap();
    assert_eq!(gap["gap"]["kind"], "end_unknown");
}
