//! Lays out the timeline of a run. Each step gets a row that shows all its attempts, except that the instances of a
//! large matrix share one row.

use std::collections::HashMap;

use longshore_core::journal::Millis;
use longshore_core::view::{AttemptView, RunView, StepView};
use longshore_pipeline::Pipeline;
use longshore_protocol::StepName;
use serde::Serialize;

use crate::critical_path::critical_path;
use crate::status::{Class, Status};
use crate::usual::is_flaky;

/// The maximum number of rows in the timeline, because more would slow down live updates. The most important rows are
/// kept.
const ROWS_MAX: usize = 500;

/// Long idle periods, such as the wait before a retry, are shortened in the timeline. Each is drawn at most as long as
/// the run's busy time divided by this number.
const IDLE_PART: Millis = 20;

#[derive(Serialize)]
pub(crate) struct Timeline<'a> {
    rows: Vec<Row<'a>>,
    left_out: usize,
}

#[derive(Serialize)]
struct Row<'a> {
    /// The row's step. For a matrix, this is the instance that ended last.
    step: &'a StepName,
    /// The matrix's name and number of instances, if this row shows a matrix.
    matrix: Option<(&'a str, usize)>,
    is_critical: bool,
    status: Status,
    is_flaky: bool,
    attempts: usize,
    /// The total time of all attempts on workers. For a matrix, the time from the first start to the last end.
    busy_ms: Millis,
    bars: Vec<Bar>,
}

#[derive(Serialize)]
struct Bar {
    phase: Phase,
    /// The CSS class of the bar's attempt.
    class: Class,
    attempt: u32,
    from_ms: Millis,
    ms: Millis,
    /// The bar's position, in percent of the axis.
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
    /// The result was reused from an identical step.
    Shared,
}

impl<'a> Timeline<'a> {
    /// Lays out the timeline of a run. Each of `groups` is a row: one step, or the instances of a large matrix.
    pub(crate) fn of(pipeline: &Pipeline, run: &RunView, groups: &[&[&'a StepView]], now: Millis) -> Self {
        let ready = ready_times(pipeline, run);
        let critical = critical_path(pipeline, run, now);
        let mut groups: Vec<_> =
            groups.iter().map(|steps| (*steps, steps.iter().any(|it| critical.contains(&it.step)))).collect();
        let left_out = groups.len().saturating_sub(ROWS_MAX);
        if left_out > 0 {
            groups.sort_by_cached_key(|(steps, is_critical)| {
                (steps.iter().map(|step| Status::of_step(step).class).min(), !is_critical)
            });
            groups.truncate(ROWS_MAX);
        }
        // Highlighting the critical path is pointless if every step is on it.
        let has_choice = groups.iter().any(|(steps, is_critical)| !is_critical || steps.len() > 1);
        let rows = groups.into_iter().filter_map(|(steps, is_critical)| {
            let own = steps.iter().map(|step| row(step, ready.get(&step.step).copied(), now)).collect();
            Some(Row { is_critical: is_critical && has_choice, ..joined(own)? })
        });
        let mut rows: Vec<_> = rows.collect();
        place(rows.iter_mut().flat_map(|row| &mut row.bars).collect());
        Self { rows, left_out }
    }
}

/// Merges the timeline rows of a matrix's instances into one row. The merged row is shown as waiting until the first
/// instance starts, and as running until the last instance ends.
fn joined(mut rows: Vec<Row<'_>>) -> Option<Row<'_>> {
    if rows.len() == 1 {
        return rows.pop();
    }
    let end_of = |row: &Row<'_>| row.bars.iter().map(|bar| bar.from_ms + bar.ms).max();
    let last = rows.iter().max_by_key(|row| end_of(row))?;
    let status = rows.iter().map(|row| &row.status).min_by_key(|it| it.class)?;
    let all = || rows.iter().flat_map(|row| &row.bars);
    let ready = all().map(|bar| bar.from_ms).min();
    let end = end_of(last);
    let begun = all().filter(|bar| bar.phase != Phase::Waiting).map(|bar| bar.from_ms).min().or(end);
    let bar = |(phase, from, to): (Phase, Option<Millis>, Option<Millis>)| {
        let from_ms = from?;
        let ms = to?.saturating_sub(from?);
        Some(Bar { phase, class: status.class, attempt: 0, from_ms, ms, x: 0.0, width: 0.0 })
    };
    Some(Row {
        step: last.step,
        matrix: Some((last.step.base(), rows.len())),
        is_critical: false,
        status: status.clone(),
        is_flaky: rows.iter().any(|row| row.is_flaky),
        attempts: 0,
        busy_ms: end.zip(begun).map_or(0, |(end, begun)| end.saturating_sub(begun)),
        bars: [(Phase::Waiting, ready, begun), (Phase::Running, begun, end)].into_iter().filter_map(bar).collect(),
    })
}

/// Returns the time at which each step's dependencies were met, so that its first attempt could start.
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
        matrix: None,
        is_critical: false,
        status: Status::of_step(step),
        is_flaky: is_flaky(step),
        attempts: step.attempts.len(),
        busy_ms,
        bars,
    }
}

fn bars(attempt: &AttemptView, ready: Option<Millis>, now: Millis) -> Vec<Bar> {
    let dispatched = attempt.dispatched_at_ms;
    let end = attempt.ended_at_ms.unwrap_or(now);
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

/// Computes each bar's position and width on the shared time axis.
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
    // Scale the times to 99% of the axis, so that a zero-length bar at the very end still has room to be drawn.
    let percent = |ms: Millis| (9_900.0 * ms as f64 / (end - first - cut_in_all).max(1) as f64).round() / 100.0;
    let mut cut = 0;
    for (bar, idle) in bars.into_iter().zip(idle) {
        cut += idle.saturating_sub(idle_max);
        let least = if bar.phase == Phase::Shared { 1.0 } else { 0.2 };
        bar.x = percent(bar.from_ms - first - cut);
        bar.width = percent(bar.ms).max(least);
    }
}
