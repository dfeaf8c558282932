//! Shows a progress line for each step whose rows are running, with counts, the rate and the time left. On a terminal
//! the line is redrawn. In a pipe it is printed periodically.

use std::collections::{BTreeMap, VecDeque};

use longshore_core::view::{RowsView, RunView, StepView};
use longshore_protocol::StepName;

use super::format::{duration, number};
use super::rows::{counts, members};
use super::style::{Colour, Style};

/// The rate is computed from this many recent samples, which cover a minute for fast rows and longer for slow rows.
const SAMPLES_MAX: usize = 60;

/// The minimum interval between two progress samples. No rate is shown until this much time has passed.
const SAMPLE_MS: u64 = 1_000;

/// The shortest pause between progress lines when stdout is a pipe. The pause grows to a tenth of the elapsed time.
const PAUSE_MIN_MS: u64 = 10_000;

/// The longest pause between progress lines. CI systems end a job that is silent for ten minutes.
const PAUSE_MAX_MS: u64 = 300_000;

pub(super) struct RowProgress {
    style: Style,
    /// Whether the run was resumed, and so may have been idle for some of the time since its first row started.
    is_resumed: bool,
    steps: BTreeMap<StepName, Pace>,
}

/// The recent progress of one step's data rows, from which the rate is computed.
struct Pace {
    /// Pairs of a time and the number of results at that time. INVARIANT: not empty.
    samples: VecDeque<(u64, u64)>,
    first_seen_ms: u64,
    /// When the next progress line is due, if stdout is a pipe.
    due_ms: u64,
}

impl RowProgress {
    pub(super) fn new(style: Style, is_resumed: bool) -> Self {
        Self { style, is_resumed, steps: BTreeMap::new() }
    }

    /// Records each step's progress.
    pub(super) fn observe(&mut self, run: &RunView, now: u64) {
        for (step, rows) in members(run) {
            let Some(began) = rows.began_at_ms.filter(|_| step.outcome.is_none()) else {
                self.steps.remove(&step.step);
                continue;
            };
            let first = if self.is_resumed { (now, rows.done) } else { (began.min(now), 0) };
            let new = || Pace { samples: [first].into(), first_seen_ms: now, due_ms: now };
            self.steps.entry(step.step.clone()).or_insert_with(new).sample(now, rows.done);
        }
    }

    /// Whether any step is running rows.
    pub(super) fn is_active(&self) -> bool {
        !self.steps.is_empty()
    }

    /// Formats a step's progress, as in `solve  120/164 rows · 118 passed · 2 failed · 12/s · 3.7 s left`. `None`
    /// unless the step's rows run.
    pub(super) fn line(&self, step: &StepView, now: u64) -> Option<String> {
        let rows = step.rows.as_deref()?;
        let pace = self.steps.get(&step.step)?;
        let total = rows.total?;
        let mut parts = vec![format!("{}/{} rows", number(total.saturating_sub(rows.left)), number(total))];
        parts.extend(counts(step, rows, self.style));
        parts.extend(pace.per_second(now, rows.done).into_iter().flat_map(|rate| rate_and_time_left(rate, rows)));
        let parts = parts.join(&self.style.paint(Colour::Dim, " · "));
        Some(format!("{}  {parts}", self.style.paint(Colour::Bold, step.step.as_str())))
    }

    /// Returns the progress lines that are due now. Used when stdout is a pipe.
    pub(super) fn due_lines(&mut self, run: &RunView, now: u64) -> Vec<String> {
        let mut lines = Vec::new();
        for (step, _) in members(run) {
            if let Some(pace) = self.steps.get_mut(&step.step).filter(|pace| pace.due_ms <= now) {
                pace.due_ms = now + (now.saturating_sub(pace.first_seen_ms) / 10).clamp(PAUSE_MIN_MS, PAUSE_MAX_MS);
                lines.extend(self.line(step, now).map(|line| format!("… {line}")));
            }
        }
        lines
    }
}

impl Pace {
    fn sample(&mut self, now: u64, done: u64) {
        if self.samples.back().is_some_and(|(at, before)| done != *before && now >= at + SAMPLE_MS) {
            self.samples.push_back((now, done));
        }
        if self.samples.len() > SAMPLES_MAX {
            self.samples.pop_front();
        }
    }

    fn per_second(&self, now: u64, done: u64) -> Option<f64> {
        let (since, before) = *self.samples.front()?;
        let ms = now.saturating_sub(since);
        let results = done.saturating_sub(before);
        (ms >= SAMPLE_MS && results > 0).then(|| results as f64 * 1_000.0 / ms as f64)
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "an estimate, which is not negative")]
fn rate_and_time_left(per_second: f64, rows: &RowsView) -> [String; 2] {
    let (rate, unit) = match per_second {
        1.0.. => (per_second, "s"),
        _ if per_second * 60.0 >= 1.0 => (per_second * 60.0, "min"),
        _ => (per_second * 3_600.0, "h"),
    };
    let left_ms = (rows.left as f64 / per_second * 1_000.0) as u64;
    [format!("{rate:.*}/{unit}", usize::from(rate < 9.95)), format!("{} left", duration(left_ms))]
}
