//! Prints a run's progress as text: the steps' output, a line for each step that finishes, and a summary at the end.
//!
//! The run's events and its output arrive on two streams, which may overtake each other. This file puts them in order.
//! A step's outcome is printed after its last line, and before the first line of a step that waited for it.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use longshore_client::feed::Update;
use longshore_client::logs::{LogItem, LogLines};
use longshore_core::view::{AttemptView, RunView, StepView};
use longshore_protocol::process::wall_ms;
use longshore_protocol::{Attempt, StepName};
use longshore_wire::logs::event::PartialLine;
use longshore_wire::runs::RunEvent;
use longshore_wire::workers::Hosts;

use super::format::{counted, duration, shell_quoted};
use super::live::Live;
use super::row_progress::RowProgress;
use super::rows::{next_commands, rows_table};
use super::step_output::StepOutput;
use super::steps::{
    computed_instances, failed_steps, failure, has_log, rebuilt_line, retried_line, settled_line, steps_table,
};
use super::style::{Colour, Style};

/// How long to wait for a settled step's remaining output before printing its outcome. The limit applies if some output
/// was lost, or if its size is unknown.
const LATE_OUTPUT: Duration = Duration::from_millis(500);

/// An attempt's output can arrive before the event that reports the attempt's start. Up to this much output is buffered
/// until that event arrives. If there is more, it is printed anyway.
const EARLY_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Roughly how many bytes are printed in one write.
const WRITE_BYTES: usize = 1024 * 1024;

pub(crate) struct Progress {
    style: Style,
    /// The live display. `None` unless stdout is a terminal.
    live: Option<Live>,
    output: StepOutput,
    rows: RowProgress,
    /// The run's state according to the events received so far.
    run: Option<RunView>,
    /// The run before it was retried or resumed. This state is not printed again.
    baseline: Option<RunView>,
    /// Settled steps that may still have output to come, each with the time at which it settled.
    settled: Vec<(StepName, Instant)>,
    early: EarlyOutput,
    log_ended: bool,
}

/// Buffered output that arrived before the event that reports the start of its attempt.
#[derive(Default)]
struct EarlyOutput {
    lines: Vec<LogLines>,
    /// The newest unfinished line of each stream.
    partials: Vec<PartialLine>,
}

/// Each failed step's first error with its context, which is printed before the end of the step's log.
type Causes = std::collections::BTreeMap<StepName, Vec<String>>;

impl Progress {
    pub(crate) fn new(style: Style, baseline: Option<RunView>) -> Self {
        Self {
            style,
            live: style.is_terminal.then(|| Live::new(style)),
            output: StepOutput::new(style),
            rows: RowProgress::new(style, baseline.is_some()),
            run: None,
            baseline,
            settled: Vec::new(),
            early: EarlyOutput::default(),
            log_ended: false,
        }
    }

    /// Prints the updates. Every update is applied to the run's state, even if printing fails.
    pub(crate) fn print(&mut self, updates: Vec<Update>) -> io::Result<()> {
        let mut printed = Ok(());
        let mut out = Vec::new();
        for update in updates {
            self.take(update, &mut out);
            if out.len() >= WRITE_BYTES {
                printed = printed.and(self.output.printer.flush(&mut out));
            }
        }
        self.push_settled(&mut out);
        // The local time is compared with the coordinator's timestamps. Clock skew only affects the display.
        let now = wall_ms();
        self.push_rows(now, &mut out);
        printed = printed.and(self.output.printer.flush(&mut out));
        if let (Some(live), Some(run)) = (&mut self.live, &self.run) {
            live.draw(run, &self.rows, now);
        }
        printed
    }

    /// Whether [`print`](Self::print) must be called periodically, even without updates.
    pub(crate) fn needs_ticks(&self) -> bool {
        self.live.is_some() || !self.settled.is_empty() || self.rows.is_active()
    }

    /// Prints the final report: the end of each failed step's log, the test results, and tables of the steps and their
    /// data rows. The last line is the run's outcome.
    pub(crate) fn finish(&mut self, causes: &Causes, tests: &str, hosts: &Hosts) -> io::Result<()> {
        let mut out = Vec::new();
        self.log_ended = true;
        self.push_early(&mut out);
        self.push_settled(&mut out);
        self.output.printer.clear_partials();
        if let Some(live) = &mut self.live {
            live.clear();
        }
        self.output.printer.begin_line(&mut out);
        if let Some(run) = &self.run {
            let failures = self.failures(run, causes);
            let table = steps_table(run, hosts, self.style);
            let end = last_line(run, self.style);
            let rows = rows_table(run, self.style);
            let next = next_commands(run, self.style);
            out.extend(format!("{failures}{tests}\n{table}{rows}{next}{end}").into_bytes());
        }
        self.output.printer.flush(&mut out)
    }

    /// The run's state according to the events received so far.
    pub(crate) fn run(&self) -> Option<&RunView> {
        self.run.as_ref()
    }

    fn take(&mut self, update: Update, out: &mut Vec<u8>) {
        match update {
            Update::Run(event) => {
                match *event {
                    RunEvent::View { view } => self.take_run(view, out),
                    RunEvent::Step { step } => self.take_step(step, out),
                    RunEvent::Run { run: summary } => {
                        if let Some(run) = &mut self.run {
                            run.summary = summary;
                        }
                    }
                    RunEvent::End => {}
                }
                self.push_settled(out);
                self.push_early(out);
            }
            Update::Log(LogItem::Lines(lines)) if self.knows(&lines.step, lines.attempt) => {
                self.output.lines(&lines, out);
                // If the step has already finished, these may be its last log lines. Print its outcome now in that
                // case, before any output of the steps that depend on it.
                if self.settled.iter().any(|(step, _)| *step == lines.step) {
                    self.push_settled(out);
                }
            }
            Update::Log(LogItem::Lines(lines)) => {
                for lines in self.early.add(lines) {
                    self.output.lines(&lines, out);
                }
            }
            Update::Log(LogItem::Partial(line)) if self.knows(&line.step, line.attempt) => {
                self.output.partial(&line, out);
            }
            Update::Log(LogItem::Partial(line)) => self.early.add_partial(line),
            Update::Log(LogItem::Gap(gap)) => self.output.gap(&gap, out),
            Update::Log(LogItem::End) => self.log_ended = true,
        }
    }

    /// Handles an event with the whole run. Such an event comes first, and can come again after a reconnect.
    fn take_run(&mut self, view: RunView, out: &mut Vec<u8>) {
        let steps = view.steps.clone();
        if let Some(run) = &mut self.run {
            run.summary = view.summary;
        } else {
            push_line(out, &first_line(&view, self.baseline.as_ref(), self.style));
            self.output.add_steps(steps.iter().map(|step| &step.step));
            // Unless the run was retried or resumed, start from blank steps, so that everything so far is printed.
            let known = self.baseline.take().map(|run| run.steps);
            self.run = Some(RunView { steps: known.unwrap_or_else(|| steps.iter().map(blank).collect()), ..view });
        }
        for step in steps {
            self.take_step(step, out);
        }
    }

    /// Prints what is new about a step.
    fn take_step(&mut self, step: StepView, out: &mut Vec<u8>) {
        let Some(run) = &mut self.run else { return };
        let before = if let Some(known) = run.steps.iter_mut().find(|known| known.step == step.step) {
            std::mem::replace(known, step.clone())
        } else {
            // A step that is not in the list yet is a matrix instance that was created at run time, so add it.
            self.output.add_steps([&step.step].into_iter());
            run.steps.push(step.clone());
            blank(&step)
        };
        if step.attempts.len() > before.attempts.len().max(1) {
            push_line(out, &retried_line(&step, self.style));
        }
        for rebuild in step.rebuilds.iter().skip(before.rebuilds.len()) {
            push_line(out, &rebuilt_line(&step, rebuild, self.style));
        }
        let log_closed = |step: &StepView| step.attempts.last().is_some_and(|attempt| attempt.log_closed);
        if before.outcome.is_none() && step.outcome.is_some() {
            self.settled.push((step.step, Instant::now()));
        } else if log_closed(&step) && !log_closed(&before) {
            let settled = self.settled.iter_mut().filter(|(name, _)| *name == step.step);
            settled.for_each(|(_, since)| *since = Instant::now());
        }
    }

    /// Whether the run's events have already reported this attempt. `name` is the name of a step or of a rebuild.
    fn knows(&self, name: &StepName, attempt: Attempt) -> bool {
        if self.output.bytes(name, attempt).is_some() {
            return true;
        }
        let has_attempt = |attempts: &[AttemptView]| attempts.iter().any(|known| known.attempt == attempt);
        self.run.iter().flat_map(|run| &run.steps).any(|step| {
            let mut rebuilds = step.rebuilds.iter();
            step.step == *name && has_attempt(&step.attempts)
                || rebuilds.any(|rebuild| rebuild.name == *name && has_attempt(&rebuild.attempts))
        })
    }

    /// Prints the output that was buffered because it arrived before its attempt was reported, for the attempts that
    /// are known by now.
    fn push_early(&mut self, out: &mut Vec<u8>) {
        let EarlyOutput { lines, partials } = std::mem::take(&mut self.early);
        for lines in lines {
            if self.log_ended || self.knows(&lines.step, lines.attempt) {
                self.output.lines(&lines, out);
            } else {
                self.early.lines.push(lines);
            }
        }
        for line in partials {
            if self.knows(&line.step, line.attempt) {
                self.output.partial(&line, out);
            } else if !self.log_ended {
                self.early.partials.push(line);
            }
        }
    }

    /// Prints the outcome of each finished step whose output has been printed completely. If a step's matrix is
    /// computed at run time, the step's outcome is printed after the outcomes of its instances.
    fn push_settled(&mut self, out: &mut Vec<u8>) {
        let Some(run) = &self.run else { return };
        let mut held = BTreeSet::new();
        self.settled.retain(|(name, since)| {
            let Some(step) = run.steps.iter().find(|step| step.step == *name) else { return false };
            let Some(outcome) = &step.outcome else { return false };
            let is_behind = !held.is_empty() && computed_instances(step, run).any(|it| held.contains(&it.step));
            let is_complete = self.log_ended || (!is_behind && has_all_output(step, &self.output, *since));
            if is_complete {
                push_line(out, &settled_line(step, outcome, self.style));
            } else {
                held.insert(&step.step);
            }
            !is_complete
        });
    }

    /// Records the progress of rows. Without a terminal, prints it periodically.
    fn push_rows(&mut self, now: u64, out: &mut Vec<u8>) {
        let Some(run) = &self.run else { return };
        self.rows.observe(run, now);
        if self.live.is_none() {
            self.rows.due_lines(run, now).iter().for_each(|line| push_line(out, line));
        }
    }

    fn failures(&self, run: &RunView, causes: &Causes) -> String {
        let text = failed_steps(run).map(|(view, outcome)| {
            let step = &view.step;
            let text = failure(
                step,
                outcome,
                causes.get(step).into_iter().flatten().chain(self.output.tail(step)),
                self.style,
            );
            if !has_log(view) {
                return text;
            }
            let command = format!("longshore logs {} {}", run.summary.run.short(), shell_quoted(step.as_str()));
            format!("{text}{}\n", self.style.paint(Colour::Dim, &format!("  full log: {command}")))
        });
        text.collect()
    }
}

impl EarlyOutput {
    /// Holds back `lines`. If that exceeds the size limit, returns all held lines, which must be printed now.
    fn add(&mut self, lines: LogLines) -> Vec<LogLines> {
        // Discard a buffered unfinished line when a complete line arrives on the same stream, because the complete line
        // replaces it.
        let ends = |partial: &PartialLine| {
            (&partial.step, partial.attempt) == (&lines.step, lines.attempt)
                && lines.runs.iter().any(|run| run.stream == partial.stream)
        };
        self.partials.retain(|partial| !ends(partial));
        self.lines.push(lines);
        let is_full = self.lines.iter().map(LogLines::bytes).sum::<u64>() > EARLY_BYTES_MAX;
        if is_full { std::mem::take(&mut self.lines) } else { Vec::new() }
    }

    fn add_partial(&mut self, line: PartialLine) {
        let stream_of = |line: &PartialLine| (line.step.clone(), line.attempt, line.stream);
        self.partials.retain(|partial| stream_of(partial) != stream_of(&line));
        self.partials.push(line);
    }
}

/// Returns a copy of the step in its initial state, without attempts, rebuilds or an outcome.
fn blank(step: &StepView) -> StepView {
    StepView { outcome: None, attempts: Vec::new(), rebuilds: Vec::new(), ..step.clone() }
}

/// Whether all output of a finished step has been printed. If the output's size is unknown, this is assumed after a
/// short wait.
fn has_all_output(step: &StepView, output: &StepOutput, since: Instant) -> bool {
    let Some(attempt) = step.attempts.last() else { return true };
    match attempt.output {
        Some(written) if written.total() == 0 => true,
        Some(written) => {
            let printed = output.bytes(&step.step, attempt.attempt);
            printed.is_some_and(|printed| printed >= written.total())
                || (attempt.log_closed && since.elapsed() >= LATE_OUTPUT)
        }
        // The attempt was withdrawn or lost, so the size of its output is unknown.
        None => since.elapsed() >= LATE_OUTPUT,
    }
}

/// Formats the run's heading, as in `hello  018f…  3 steps`. For a retried run, the line also says how many steps run
/// again.
fn first_line(run: &RunView, baseline: Option<&RunView>, style: Style) -> String {
    let summary = &run.summary;
    let left = baseline.map_or_default(|known| {
        let left = known.steps.iter().filter(|step| step.outcome.is_none()).count();
        format!(", {left} left")
    });
    let steps = counted(u64::from(summary.steps), "step");
    format!("{}  {}  {steps}{left}", style.paint(Colour::Bold, &summary.name), style.run_id(summary.run))
}

/// Formats the run's final line, as in `018f… passed in 12.3 s`.
fn last_line(run: &RunView, style: Style) -> String {
    let summary = &run.summary;
    match (summary.outcome, summary.took_ms()) {
        (Some(outcome), Some(took)) => {
            format!("{} {} in {}\n", style.run_id(summary.run), style.run_outcome(outcome), duration(took))
        }
        _ => format!("{} is not settled\n", style.run_id(summary.run)),
    }
}

fn push_line(out: &mut Vec<u8>, line: &str) {
    out.extend_from_slice(line.as_bytes());
    out.push(b'\n');
}

#[cfg(test)]
#[path = "progress_tests.rs"]
mod tests;
