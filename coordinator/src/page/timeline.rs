//! Lays out where the time of a run went: a row for each step, with all its attempts.

use std::collections::HashMap;

use longshore_core::journal::Millis;
use longshore_core::view::{AttemptView, RunView, StepView};
use longshore_pipeline::Pipeline;
use longshore_protocol::StepName;
use serde::Serialize;

use super::status::{Class, Status};
use super::usual::is_flaky;

/// More rows make a live page slow. Those that matter most are shown then.
const ROWS_MAX: usize = 500;

/// A time in which nothing happened, as before a retry, takes at most this part of the time in which something did.
const IDLE_PART: Millis = 20;

#[derive(Serialize)]
pub(super) struct Timeline<'a> {
    rows: Vec<Row<'a>>,
    left_out: usize,
}

#[derive(Serialize)]
struct Row<'a> {
    step: &'a StepName,
    status: Status,
    is_flaky: bool,
    attempts: usize,
    /// On workers, all attempts together.
    busy_ms: Millis,
    bars: Vec<Bar>,
}

#[derive(Serialize)]
struct Bar {
    phase: Phase,
    /// Of its attempt.
    class: Class,
    attempt: u32,
    from_ms: Millis,
    ms: Millis,
    /// In percent of the axis.
    x: f64,
    width: f64,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Phase {
    Waiting,
    Preparing,
    Running,
    Snapshot,
    /// An equal step gave the result.
    Shared,
}

impl<'a> Timeline<'a> {
    pub(super) fn of(
        pipeline: &Pipeline,
        run: &RunView,
        steps: impl Iterator<Item = &'a StepView>,
        now: Millis,
    ) -> Self {
        let mut steps: Vec<_> = steps.collect();
        let left_out = steps.len().saturating_sub(ROWS_MAX);
        if left_out > 0 {
            steps.sort_by_key(|step| Status::of_step(step).class);
            steps.truncate(ROWS_MAX);
        }
        let ready = ready_times(pipeline, run);
        let mut rows: Vec<_> = steps.into_iter().map(|step| row(step, ready.get(&step.step).copied(), now)).collect();
        place(rows.iter_mut().flat_map(|row| &mut row.bars).collect());
        Self { rows, left_out }
    }
}

/// When nothing in its run kept each step from its first attempt any more.
fn ready_times<'a>(pipeline: &'a Pipeline, run: &RunView) -> HashMap<&'a StepName, Millis> {
    let views: HashMap<&StepName, &StepView> = run.steps.iter().map(|step| (&step.step, step)).collect();
    let ended = |name: &StepName| views.get(name)?.attempts.last()?.ended_at_ms;
    let ready = pipeline.steps.iter().filter_map(|step| {
        let dispatched = views.get(&step.name)?.attempts.first()?.dispatched_at_ms;
        let retried = run.summary.retried_at_ms.filter(|at| *at <= dispatched);
        let needed = step.waits_for().map(|name| ended(name).unwrap_or(dispatched));
        Some((&step.name, needed.chain(retried).fold(run.summary.submitted_at_ms, Millis::max)))
    });
    ready.collect()
}

fn row(step: &StepView, mut ready: Option<Millis>, now: Millis) -> Row<'_> {
    let bars: Vec<Bar> = step.attempts.iter().flat_map(|attempt| bars(attempt, ready.take(), now)).collect();
    let busy_ms = bars.iter().filter(|bar| bar.phase != Phase::Waiting).map(|bar| bar.ms).sum();
    Row {
        step: &step.step,
        status: Status::of_step(step),
        is_flaky: is_flaky(step),
        attempts: step.attempts.len(),
        busy_ms,
        bars,
    }
}

fn bars(attempt: &AttemptView, ready: Option<Millis>, now: Millis) -> Vec<Bar> {
    let (dispatched, end) = (attempt.dispatched_at_ms, attempt.ended_at_ms.unwrap_or(now));
    let snapshot_ms = attempt.phases.map(|phases| phases.snapshot_ms).filter(|ms| *ms > 0);
    let begins = [
        (Phase::Waiting, Some(ready.unwrap_or(dispatched).min(dispatched))),
        (Phase::Shared, attempt.origin.as_ref().map(|_| dispatched)),
        (Phase::Preparing, attempt.accepted_at_ms),
        (Phase::Running, attempt.started_at_ms),
        (Phase::Snapshot, attempt.started_at_ms.zip(snapshot_ms).map(|(at, ms)| end.saturating_sub(ms).max(at))),
    ];
    let begins: Vec<(Phase, Millis)> = begins.into_iter().filter_map(|(phase, at)| Some((phase, at?))).collect();
    let ends = begins.iter().skip(1).map(|(_, at)| *at).chain([end]);
    let class = Status::of_attempt(attempt).class;
    let bar = |(&(phase, from_ms), to): (&(Phase, Millis), Millis)| Bar {
        phase,
        class,
        attempt: attempt.attempt.0,
        from_ms,
        ms: to.saturating_sub(from_ms),
        x: 0.0,
        width: 0.0,
    };
    begins.iter().zip(ends).map(bar).filter(|bar| bar.ms > 0 || bar.phase != Phase::Waiting).collect()
}

/// Puts the bars on one axis.
fn place(mut bars: Vec<&mut Bar>) {
    bars.sort_by_key(|bar| bar.from_ms);
    let first = bars.first().map_or(0, |bar| bar.from_ms);
    let mut end = first;
    let idle_before = |bar: &&mut Bar| {
        let idle = bar.from_ms.saturating_sub(end);
        end = end.max(bar.from_ms + bar.ms);
        idle
    };
    let idle: Vec<Millis> = bars.iter().map(idle_before).collect();
    let idle_max = (end - first - idle.iter().sum::<Millis>()) / IDLE_PART;
    let cut_in_all: Millis = idle.iter().map(|idle| idle.saturating_sub(idle_max)).sum();
    // The last percent is for bars that take no time.
    let percent = |ms: Millis| (9_900.0 * ms as f64 / (end - first - cut_in_all).max(1) as f64).round() / 100.0;
    let mut cut = 0;
    for (bar, idle) in bars.into_iter().zip(idle) {
        cut += idle.saturating_sub(idle_max);
        let least = if bar.phase == Phase::Shared { 1.0 } else { 0.2 };
        (bar.x, bar.width) = (percent(bar.from_ms - first - cut), percent(bar.ms).max(least));
    }
}
