//! The scores of a step that runs once for each data row.

use std::collections::BTreeMap;

use longshore_core::view::{RateRange, Verdict};
use longshore_pipeline::SampleCounts;
use longshore_protocol::reuse::ContainerUse;
use longshore_protocol::{Outcome, StepName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::record::Record;

/// The response to `GET /v1/runs/{run}/results/summary`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ResultSummaries")]
pub struct Summaries {
    /// The selected steps with rows, in the pipeline's order.
    pub steps: Vec<Summary>,
}

/// The summary of one step's results.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ResultSummary")]
pub struct Summary {
    /// The step.
    pub step: StepName,
    /// The step's outcome, once the step is settled.
    pub outcome: Option<Outcome>,
    /// The expected number of results: rows times repeats. `None` until the rows have been read.
    pub total: Option<u64>,
    /// How often each row runs.
    pub repeat: u32,
    /// The sample counts, if the rows are samples of tasks.
    #[serde(default)]
    pub samples: Option<SampleCounts>,
    /// What was assumed about the data file, such as which line is its header.
    #[serde(default)]
    pub assumptions: Vec<String>,
    /// How many of the `total` results are still missing.
    pub pending: u64,
    /// The scores over all rows.
    pub scores: Scores,
    /// If the request names a field in `by`, the scores for each value of that field, in order of first appearance. At
    /// most 1,000 groups.
    pub groups: Vec<Group>,
    /// How many results are in no group because the limit on groups was reached.
    pub ungrouped: u64,
    /// Up to ten of the slowest rows, slowest first.
    pub slowest: Vec<Record>,
    /// The first ten rows that passed after they had failed.
    pub flaky: Vec<Record>,
    /// How many rows passed after they had failed.
    pub flaky_count: u64,
    /// How many rows were retried after a failure, whatever the result.
    #[serde(default)]
    pub tried_again: u64,
    /// How many rows started again from their first step, and so got a new answer, because their files were lost.
    #[serde(default)]
    pub restarted: u64,
    /// In how many rows the kernel killed a process for lack of memory.
    #[serde(default)]
    pub out_of_memory: u64,
    /// How many rows reused the cached result of an identical row.
    pub cached: u64,
    /// The number of results, grouped by how the row got its container (for example, by reusing an existing one).
    pub containers: BTreeMap<ContainerUse, u64>,
    /// The hosts that ran rows, sorted by name.
    pub hosts: Vec<HostRows>,
}

/// The rows that have the same value in a field.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ResultGroup")]
pub struct Group {
    /// The field's value as a string. `None` if the rows lack the field, or if its value is long, a list or an object.
    pub value: Option<String>,
    /// The group's scores.
    pub scores: Scores,
}

/// How many of a step's data rows one host ran, and how many infrastructure failures it had.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HostRows {
    /// The host's name.
    pub host: String,
    /// The number of results that the host produced, plus its attempts that ended in an infrastructure failure.
    pub attempts: u64,
    /// How many attempts ended in an infrastructure failure, including those that were retried successfully.
    pub infra: u64,
    /// Whether infrastructure failures are far more frequent on this host than on the others.
    pub suspect: bool,
}

/// The number of results with each verdict. Each repeat of a row is one result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VerdictCounts")]
pub struct Counts {
    /// Rows that passed.
    pub passed: u64,
    /// Rows that failed because of the user's code or settings.
    pub failed: u64,
    /// Rows that the fleet could not run.
    pub infra: u64,
    /// Rows whose command reported that the result must not count in the score.
    pub unscored: u64,
    /// Rows that were skipped.
    pub skipped: u64,
    /// Rows that were cancelled.
    pub cancelled: u64,
}

impl Counts {
    /// The denominator of the pass rate.
    pub fn scored(&self) -> u64 {
        self.passed + self.failed
    }

    /// The pass rates that the `infra` and `unscored` results allow.
    pub fn rate_range(&self) -> Option<RateRange> {
        RateRange::of(self.passed, self.failed, self.infra + self.unscored)
    }

    /// The number of results with any verdict.
    pub fn total(&self) -> u64 {
        self.scored() + self.infra + self.unscored + self.skipped + self.cancelled
    }

    /// Counts `count` more results with this verdict.
    pub fn add(&mut self, verdict: Verdict, count: u64) {
        *match verdict {
            Verdict::Passed => &mut self.passed,
            Verdict::Failed => &mut self.failed,
            Verdict::Infra => &mut self.infra,
            Verdict::Unscored => &mut self.unscored,
            Verdict::Skipped => &mut self.skipped,
            Verdict::Cancelled => &mut self.cancelled,
        } += count;
    }
}

/// The scores of a set of rows. Only scored results, those that passed or failed, are in rates and means.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Scores {
    /// The number of results with each verdict. Each repeat of a row is one result.
    pub counts: Counts,
    /// The pass rate, or `None` if no row is scored. Its confidence interval does not assume that a row's repeats, or a
    /// task's samples, are independent.
    pub pass_rate: Option<PassRate>,
    /// The pass rate if every `infra` and `unscored` result had failed. Without such results it equals the pass rate.
    /// `None` if there are neither such results nor scored ones.
    #[serde(default)]
    pub pass_rate_low: Option<f64>,
    /// The pass rate if every `infra` and `unscored` result had passed.
    #[serde(default)]
    pub pass_rate_high: Option<f64>,
    /// The pass@k estimate for each k. Empty without `repeat` or `samples`.
    pub pass_at_k: Vec<PassAtK>,
    /// Statistics for each numeric output value, by name. At most 256 values.
    pub means: BTreeMap<String, Mean>,
}

/// An unbiased estimate of pass@k: the chance that at least one of k tries passes. A try is a repeat of a row or a
/// sample of a task.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PassAtK {
    /// The number of repeats.
    pub k: u32,
    /// The mean over the rows, from 0 to 1.
    pub rate: f64,
    /// The estimate if every `infra` and `unscored` result had failed. It also covers the rows that reach k results
    /// only with those. Coordinators before version 0.5.0 do not report it.
    #[serde(default)]
    pub rate_low: Option<f64>,
    /// The estimate if every `infra` and `unscored` result had passed.
    #[serde(default)]
    pub rate_high: Option<f64>,
    /// How many rows the estimate covers. If the step uses `samples`, this counts tasks instead. Rows or tasks with
    /// fewer than k scored results are left out.
    pub rows: u64,
}

impl PassAtK {
    /// The estimates that the `infra` and `unscored` results allow.
    pub fn range(&self) -> Option<RateRange> {
        Some(RateRange { low: self.rate_low?, high: self.rate_high? })
    }
}

/// Statistics for one output value, over the scored results in which it is a number.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Mean {
    /// The mean.
    pub mean: f64,
    /// The minimum.
    pub min: f64,
    /// The maximum.
    pub max: f64,
    /// How many results have the value.
    pub count: u64,
}

/// 95 % of a normal distribution lie within this many standard deviations.
pub const Z: f64 = 1.959_963_984_540_054;

/// The share of the scored rows that passed, with its 95 % confidence interval. All values range from 0 to 1.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PassRate {
    /// Passed results divided by the sum of passed and failed results.
    pub rate: f64,
    /// The interval's lower end.
    pub low: f64,
    /// The interval's upper end.
    pub high: f64,
}

impl PassRate {
    /// Wilson's interval for independent trials. `None` if `scored` is 0.
    pub fn of(passed: u64, scored: u64) -> Option<Self> {
        (scored > 0).then(|| Self::wilson(passed as f64 / scored as f64, scored as f64))
    }

    /// The Wilson score interval around `rate`. `trials` may be a fractional effective sample size.
    pub fn wilson(rate: f64, trials: f64) -> Self {
        let shrink = Z * Z / trials;
        let middle = (rate + shrink / 2.0) / (1.0 + shrink);
        let half = Z * (rate * (1.0 - rate) / trials + shrink / (4.0 * trials)).sqrt() / (1.0 + shrink);
        Self { rate, low: (middle - half).clamp(0.0, rate), high: (middle + half).clamp(rate, 1.0) }
    }
}
