//! Follows a run like a client, and notes when its lines and results arrive.

use std::collections::BTreeMap;

use longshore_core::view::StepView;
use longshore_protocol::RunId;
use longshore_tests::Fleet;
use longshore_wire::runs::RunEvent;

use crate::client::{Events, http, now_ms};
use crate::failure::{Failure, Result};

/// The times at which a client got the lines and results of steps that print the time. All in ms since 1970.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    /// When each line was printed, and when it arrived.
    pub(crate) lines: Vec<(f64, f64)>,
    /// When each step printed its last line, right before it ended.
    ended: BTreeMap<String, f64>,
    /// When the result of each step arrived.
    settled: BTreeMap<String, f64>,
}

impl Observed {
    /// When each step ended, and when its result arrived.
    pub(crate) fn results(&self) -> Vec<(f64, f64)> {
        let both = self.ended.iter().filter_map(|(step, ended)| Some((*ended, *self.settled.get(step)?)));
        both.collect()
    }
}

/// Follows a run to its end.
pub(crate) async fn follow(fleet: &Fleet, run: RunId) -> Result<Observed> {
    let http = http()?;
    let mut events = Events::open(&http, fleet, run).await?;
    let url = fleet.url(&format!("/v1/runs/{run}/logs?follow=true"));
    let logs = http.get(url).send().await?.error_for_status()?;
    let (settled, lines) = tokio::try_join!(results(&mut events), lines(logs))?;
    let mut observed = Observed { settled, ..Observed::default() };
    for (step, printed, arrived) in lines {
        observed.lines.push((printed, arrived));
        let ended = observed.ended.entry(step).or_insert(printed);
        *ended = ended.max(printed);
    }
    Ok(observed)
}

/// When the result of each step arrived.
async fn results(events: &mut Events) -> Result<BTreeMap<String, f64>> {
    let mut settled = BTreeMap::new();
    while let Some(event) = events.next().await? {
        let now = now_ms();
        let mut note = |step: &StepView| {
            if step.outcome.is_some() {
                settled.entry(step.step.to_string()).or_insert(now);
            }
        };
        match &event {
            RunEvent::View { view } => view.steps.iter().for_each(&mut note),
            RunEvent::Step { step } => note(step),
            RunEvent::Run { .. } => {}
            RunEvent::End => break,
        }
    }
    Ok(settled)
}

/// Parses log lines of the form `STEP | TIME`. For each, returns the step, when the line was printed, and when it
/// arrived.
async fn lines(mut logs: reqwest::Response) -> Result<Vec<(String, f64, f64)>> {
    let mut lines = Vec::new();
    let mut unread = Vec::new();
    while let Some(chunk) = logs.chunk().await? {
        let now = now_ms();
        unread.extend_from_slice(&chunk);
        while let Some(end) = unread.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = unread.drain(..=end).collect();
            let line = String::from_utf8_lossy(&line);
            let (step, printed) =
                line.trim_end().split_once(" | ").ok_or_else(|| Failure::new(format!("a line {line:?}")))?;
            lines.push((step.to_owned(), printed.parse()?, now));
        }
    }
    Ok(lines)
}
