//! Draws the live display at the bottom of the terminal. It has a line for each running step, and a status line for the
//! whole run.

use std::collections::BTreeMap;

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use longshore_core::view::{RebuildView, RunView, StepPhase, StepView};
use longshore_protocol::StepName;

use super::format::{counted, duration};
use super::row_progress::RowProgress;
use super::screen;
use super::style::{Colour, Style, mark};

/// How many running steps get their own line. More lines would push the output off a small terminal. The run's line
/// counts all running steps.
const STEPS_MAX: usize = 8;

/// The animation frames of the spinner.
const SPINNER: &str = "⠋⠙⠹⠸⠼⠴⠦⠧⠇⠏ ";

/// The live display of the running steps.
pub(super) struct Live {
    progress: MultiProgress,
    style: Style,
    steps: BTreeMap<StepName, ProgressBar>,
    run: ProgressBar,
}

impl Live {
    pub(super) fn new(style: Style) -> Self {
        let progress = screen::live();
        let run = progress.add(ProgressBar::new_spinner().with_style(template("{wide_msg}")));
        Self { progress, style, steps: BTreeMap::new(), run }
    }

    /// Draws the run's current state.
    pub(super) fn draw(&mut self, run: &RunView, rows: &RowProgress, now: u64) {
        let rebuilds: Vec<StepView> = run.steps.iter().flat_map(|step| &step.rebuilds).map(as_step).collect();
        let with_line = |step| Some((step, rows.line(step, now).or_else(|| step_line(step, now, self.style))?));
        let running: Vec<(&StepView, String)> = run.steps.iter().chain(&rebuilds).filter_map(with_line).collect();
        let shown = &running[..running.len().min(STEPS_MAX)];
        self.steps.retain(|name, line| {
            let stays = shown.iter().any(|(step, _)| step.step == *name);
            if !stays {
                self.progress.remove(line);
            }
            stays
        });
        for (step, text) in shown {
            let line = self.steps.entry(step.step.clone()).or_insert_with(|| {
                let line = ProgressBar::new_spinner().with_style(template("{spinner} {wide_msg}"));
                self.progress.insert_before(&self.run, line)
            });
            line.set_message(text.clone());
            line.tick();
        }
        self.run.set_message(run_line(run, running.len(), now, self.style));
        self.run.tick();
    }

    /// Removes the live display from the screen.
    pub(super) fn clear(&mut self) {
        for line in std::mem::take(&mut self.steps).into_values() {
            self.progress.remove(&line);
        }
        self.run.finish_and_clear();
        let _ = self.progress.clear();
    }
}

fn template(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).expect("our own templates are well formed").tick_chars(SPINNER)
}

/// Converts a rebuild (a rerun that restores a step's lost files) into a `StepView`, so that it gets its own line in
/// the display.
fn as_step(rebuild: &RebuildView) -> StepView {
    StepView {
        step: rebuild.name.clone(),
        execution: rebuild.execution,
        phase: rebuild.phase,
        outcome: rebuild.outcome.clone(),
        cancelling: false,
        awaits_approval: None,
        failure_allowed: false,
        cached: false,
        attempts: rebuild.attempts.clone(),
        rebuilds: Vec::new(),
        rows: None,
        outputs: None,
    }
}

/// Formats a running step's line, as in `test  preparing 0.3 s  attempt 2`. `None` unless a worker has the step.
fn step_line(step: &StepView, now: u64, style: Style) -> Option<String> {
    if !matches!(step.phase, StepPhase::Preparing | StepPhase::Running) || step.rows.is_some() {
        return None;
    }
    let attempt = step.attempts.last();
    let since = attempt.map_or(now, |attempt| attempt.accepted_at_ms.unwrap_or(attempt.dispatched_at_ms));
    let mut line = format!("{}  ", style.paint(Colour::Bold, step.step.as_str()));
    if step.phase == StepPhase::Preparing {
        line.push_str(&style.paint(Colour::Dim, "preparing "));
    }
    line.push_str(&duration(now.saturating_sub(since)));
    if step.attempts.len() > 1 {
        line.push_str(&style.paint(Colour::Yellow, &format!("  attempt {}", step.attempts.len())));
    }
    Some(line)
}

/// Formats the run's status line, as in `2/6 steps · 3 running · 1 failed · 12.3 s`.
fn run_line(run: &RunView, running: usize, now: u64, style: Style) -> String {
    let summary = &run.summary;
    let count = |is_counted: &dyn Fn(&StepView) -> bool| run.steps.iter().filter(|step| is_counted(step)).count();
    let has_failed = |step: &StepView| step.outcome.as_ref().is_some_and(|outcome| mark(outcome).1 == Colour::Red);
    let counts = [
        (running, "running", None),
        (count(&|step| step.phase == StepPhase::Queued), "queued", None),
        (count(&|step| step.cached), "cached", None),
        (count(&has_failed), "failed", Some(Colour::Red)),
    ];
    let mut parts = vec![format!("{}/{}", summary.steps_settled, counted(u64::from(summary.steps), "step"))];
    for (count, word, colour) in counts.into_iter().filter(|(count, ..)| *count > 0) {
        let part = format!("{count} {word}");
        parts.push(colour.map_or_else(|| part.clone(), |colour| style.paint(colour, &part)));
    }
    if summary.cancelling {
        parts.push(style.paint(Colour::Yellow, "cancelling"));
    }
    parts.push(duration(now.saturating_sub(summary.submitted_at_ms)));
    parts.join(&style.paint(Colour::Dim, " · "))
}
