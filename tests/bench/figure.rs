//! The figures of the report: what each is, its goal, and its result.

use serde::{Deserialize, Serialize};

use crate::options::RUNS_MIN;

/// What is measured: one line of the table.
#[derive(Debug)]
pub(crate) struct Figure {
    /// The id in `report.json`. It never changes, so that old and new reports can be compared.
    pub(crate) name: &'static str,
    /// A description of the figure, for the report.
    pub(crate) title: &'static str,
    pub(crate) unit: &'static str,
    /// A description of the baseline that the figure is compared with.
    pub(crate) baseline: &'static str,
    pub(crate) goal: Goal,
    /// Why the figure may miss its goal, if that is known. Printed with a profile of the same run.
    pub(crate) limit: Option<&'static str>,
}

/// A figure that is measured on both image stores. Adds the store to the name and the title, and takes the other fields
/// from `$rest`.
macro_rules! on_store {
    ($is_containerd:expr, $name:literal, $title:literal, $rest:expr) => {
        if $is_containerd {
            Figure { name: concat!($name, "-containerd"), title: concat!($title, ", containerd store"), ..$rest }
        } else {
            Figure { name: $name, title: concat!($title, ", overlay2"), ..$rest }
        }
    };
}
pub(crate) use on_store;

/// The goal of a figure.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Goal {
    /// An upper limit on the ratio of the figure to its baseline.
    RatioAtMost(f64),
    RatioAtLeast(f64),
    /// An upper limit on the figure itself, in its own unit.
    AtMost(f64),
    AtLeast(f64),
    /// No goal. The figure explains another one that has a goal.
    Shown,
}

/// The text that the report prints in place of the goal if a figure has none.
const SHOWN: &str = "shown";

impl Goal {
    fn holds(self, value: f64, ratio: f64) -> bool {
        match self {
            Self::RatioAtMost(most) => ratio <= most,
            Self::RatioAtLeast(least) => ratio >= least,
            Self::AtMost(most) => value <= most,
            Self::AtLeast(least) => value >= least,
            Self::Shown => true,
        }
    }

    fn text(self, unit: &str) -> String {
        match self {
            Self::RatioAtMost(most) => format!("ratio <= {most}"),
            Self::RatioAtLeast(least) => format!("ratio >= {least}"),
            Self::AtMost(most) => format!("<= {most} {unit}"),
            Self::AtLeast(least) => format!(">= {least} {unit}"),
            Self::Shown => SHOWN.to_owned(),
        }
    }
}

/// A run of Longshore and the run of the baseline after it.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) struct Pair {
    pub(crate) value: f64,
    pub(crate) baseline: f64,
}

/// A measured figure, as stored in `report.json`. The JSON keys must not change.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Entry {
    pub(crate) name: String,
    #[serde(rename = "says")]
    pub(crate) title: String,
    /// The median of the runs.
    pub(crate) value: f64,
    pub(crate) unit: String,
    /// A description of the baseline and how it was set up.
    pub(crate) baseline: String,
    /// The median of the baseline's runs.
    pub(crate) baseline_value: f64,
    /// `value / baseline_value`.
    pub(crate) ratio: f64,
    pub(crate) goal: String,
    pub(crate) holds: bool,
    pub(crate) runs: Vec<Pair>,
    /// Whether the benchmark is so long that it is run only once.
    #[serde(skip)]
    pub(crate) is_long: bool,
    /// Why the figure missed its goal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) limit: Option<String>,
    /// The profile of a figure that missed its goal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) profile: Option<String>,
}

impl Entry {
    pub(crate) fn of(figure: &Figure, runs: Vec<Pair>, settings: &str) -> Self {
        let value = median(runs.iter().map(|run| run.value));
        let baseline_value = median(runs.iter().map(|run| run.baseline));
        let ratio = value / baseline_value;
        let holds = figure.goal.holds(value, ratio);
        Self {
            name: figure.name.to_owned(),
            title: figure.title.to_owned(),
            value,
            unit: figure.unit.to_owned(),
            baseline: format!("{}: {settings}", figure.baseline),
            baseline_value,
            ratio,
            goal: figure.goal.text(figure.unit),
            holds,
            runs,
            is_long: false,
            limit: figure.limit.filter(|_| !holds).map(str::to_owned),
            profile: None,
        }
    }

    pub(crate) fn has_goal(&self) -> bool {
        self.goal != SHOWN
    }

    /// Why this figure cannot be published. Empty if it can.
    pub(crate) fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        let mut add = |problem: String| problems.push(format!("{}: {problem}", self.name));
        if self.runs.len() < RUNS_MIN && !self.is_long {
            add(format!("has {} runs, needs {RUNS_MIN}", self.runs.len()));
        }
        let may_be_zero = self.goal == Goal::AtMost(0.0).text(&self.unit);
        if !self.value.is_finite() || (self.value <= 0.0 && !may_be_zero) {
            add(format!("its value is {}", self.value));
        }
        if !self.baseline_value.is_finite() || self.baseline_value <= 0.0 {
            add("has no baseline".to_owned());
        }
        if !self.holds && self.limit.is_none() {
            add(format!("misses its goal ({}) for an unknown reason", self.goal));
        }
        let has_profile = |path: &String| std::fs::metadata(path).is_ok_and(|file| file.len() > 0);
        if !self.holds && !self.profile.as_ref().is_some_and(has_profile) {
            add(format!("misses its goal ({}) and has no profile", self.goal));
        }
        problems
    }
}

/// The median. NaN without values.
pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    match values.len() {
        0 => f64::NAN,
        odd if odd % 2 == 1 => values[middle],
        _ => f64::midpoint(values[middle - 1], values[middle]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIGURE: Figure = Figure {
        name: "chain",
        title: "a chain",
        unit: "s",
        baseline: "something else",
        goal: Goal::RatioAtMost(0.5),
        limit: None,
    };

    fn runs(count: usize, value: f64, baseline: f64) -> Vec<Pair> {
        vec![Pair { value, baseline }; count]
    }

    #[test]
    fn a_median_is_the_middle_value() {
        assert!((median([3.0, 1.0, 100.0]) - 3.0).abs() < 1e-9);
        assert!((median([4.0, 1.0, 2.0, 100.0]) - 3.0).abs() < 1e-9);
        assert!(median([]).is_nan());
    }

    #[test]
    fn goals_hold_by_ratio_or_by_value() {
        assert!(Entry::of(&FIGURE, runs(5, 1.0, 2.0), "by default").holds);
        assert!(!Entry::of(&FIGURE, runs(5, 1.1, 2.0), "").holds);
        let least = Figure { goal: Goal::RatioAtLeast(2.0), ..FIGURE };
        assert!(Entry::of(&least, runs(5, 4.0, 2.0), "").holds && !Entry::of(&least, runs(5, 3.9, 2.0), "").holds);
        let shown = Entry::of(&Figure { goal: Goal::Shown, ..FIGURE }, runs(5, 9.0, 1.0), "");
        assert!(shown.holds && !shown.has_goal() && Entry::of(&least, runs(5, 4.0, 2.0), "").has_goal());
        let most = Figure { goal: Goal::AtMost(10.0), ..FIGURE };
        assert!(Entry::of(&most, runs(5, 10.0, 1.0), "").holds && !Entry::of(&most, runs(5, 10.1, 1.0), "").holds);
    }

    #[test]
    fn missing_runs_baselines_reasons_and_profiles_are_problems() {
        let problems = |entry: Entry| entry.problems().join("; ");
        assert_eq!(problems(Entry::of(&FIGURE, runs(5, 1.0, 2.0), "")), "");
        assert!(problems(Entry::of(&FIGURE, runs(4, 1.0, 2.0), "")).contains("has 4 runs"));
        assert!(problems(Entry::of(&FIGURE, runs(5, 1.0, 0.0), "")).contains("no baseline"));
        let missed = problems(Entry::of(&FIGURE, runs(5, 2.0, 2.0), ""));
        assert!(missed.contains("unknown reason") && missed.contains("no profile"), "{missed}");
        let known = Figure { limit: Some("the disk"), ..FIGURE };
        let mut entry = Entry::of(&known, runs(5, 2.0, 2.0), "");
        assert_eq!(entry.limit.as_deref(), Some("the disk"));
        assert!(problems(entry.clone()).contains("no profile"));
        entry.profile = Some(file!().replace("tests/bench", "bench"));
        assert_eq!(problems(entry), "");
    }
}
