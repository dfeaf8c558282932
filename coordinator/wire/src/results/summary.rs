//! The scores of a step with rows.

use std::collections::BTreeMap;

use longshore_core::view::Verdict;
use longshore_pipeline::SampleCounts;
use longshore_protocol::reuse::ContainerUse;
use longshore_protocol::{Outcome, StepName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::record::Record;

/// The answer to `GET /v1/runs/{run}/results/summary`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ResultSummaries")]
pub struct Summaries {
    /// The selected steps with rows, in the pipeline's order.
    pub steps: Vec<Summary>,
}

/// What the results of one step add up to.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ResultSummary")]
pub struct Summary {
    /// The step.
    pub step: StepName,
    /// How it ended, once it is settled.
    pub outcome: Option<Outcome>,
    /// Rows times repeats. `None` until the rows are read.
    pub total: Option<u64>,
    /// How often each row runs.
    pub repeat: u32,
    /// Set if the rows are samples of tasks.
    #[serde(default)]
    pub samples: Option<SampleCounts>,
    /// What was assumed about the data file, such as which line is its header.
    #[serde(default)]
    pub assumptions: Vec<String>,
    /// Those of `total` that have no result yet.
    pub pending: u64,
    /// Of all its rows.
    pub scores: Scores,
    /// With `by`: of the rows with each value of that field, in the order in which the values come; up to 1,000.
    pub groups: Vec<Group>,
    /// The results that are in none of those groups, because there are more.
    pub ungrouped: u64,
    /// Up to ten, the slowest first.
    pub slowest: Vec<Record>,
    /// The first ten that passed after they had failed.
    pub flaky: Vec<Record>,
    /// How many did.
    pub flaky_count: u64,
    /// How many got another try after a failure, however that ended.
    #[serde(default)]
    pub tried_again: u64,
    /// In how many the kernel killed a process for lack of memory.
    #[serde(default)]
    pub out_of_memory: u64,
    /// How many took the result of an equal row.
    pub cached: u64,
    /// Results by where their container came from.
    pub containers: BTreeMap<ContainerUse, u64>,
    /// By name.
    pub hosts: Vec<HostRows>,
}

/// The rows that have the same value in a field.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ResultGroup")]
pub struct Group {
    /// That value as a text. `None`: they lack the field, or it is long, a list or an object.
    pub value: Option<String>,
    /// What they add up to.
    pub scores: Scores,
}

/// What a host did for a step's rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HostRows {
    /// Its name.
    pub host: String,
    /// The results that it made, and its attempts that ended as `infra`.
    pub attempts: u64,
    /// The latter, also those that were retried with success.
    pub infra: u64,
    /// Whether that is far more often than on the other hosts.
    pub suspect: bool,
}

/// Results by how they count. Each repeat is one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VerdictCounts")]
pub struct Counts {
    /// They passed.
    pub passed: u64,
    /// They failed by the user's fault.
    pub failed: u64,
    /// The fleet could not run them.
    pub infra: u64,
    /// They declared themselves unscored.
    pub unscored: u64,
    /// They were skipped.
    pub skipped: u64,
    /// They were cancelled.
    pub cancelled: u64,
}

impl Counts {
    /// The denominator of the pass rate.
    pub fn scored(&self) -> u64 {
        self.passed + self.failed
    }

    /// All of them.
    pub fn total(&self) -> u64 {
        self.scored() + self.infra + self.unscored + self.skipped + self.cancelled
    }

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

/// What some rows add up to. Only scored results, those that passed or failed, are in rates and means.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Scores {
    /// Their results.
    pub counts: Counts,
    /// `None` if none is scored. The interval does not take the repeats of a row, or the samples of a task, for
    /// independent.
    pub pass_rate: Option<PassRate>,
    /// By k. Empty without `repeat` or `samples`.
    pub pass_at_k: Vec<PassAtK>,
    /// The values that are numbers, by name; up to 256.
    pub means: BTreeMap<String, Mean>,
}

/// The chance that at least one of k repeats of a row, or of k samples of a task, passes, estimated without bias.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PassAtK {
    /// The number of repeats.
    pub k: u32,
    /// The mean over the rows, from 0 to 1.
    pub rate: f64,
    /// The rows, or with `samples` the tasks, that have k scored results or more. The others are left out.
    pub rows: u64,
}

/// One value over the scored results in which it is a number.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Mean {
    /// Its mean.
    pub mean: f64,
    /// Its least.
    pub min: f64,
    /// Its greatest.
    pub max: f64,
    /// How many results have it.
    pub count: u64,
}

/// 95 % of a normal distribution lie within so many standard deviations.
const Z: f64 = 1.959_963_984_540_054;

/// The share of the scored rows that passed, with its 95 % interval. All from 0 to 1.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PassRate {
    /// Passed, of passed and failed.
    pub rate: f64,
    /// The interval's lower end.
    pub low: f64,
    /// Its upper end.
    pub high: f64,
}

impl PassRate {
    /// Wilson's interval for independent trials. `None` without any.
    pub fn of(passed: u64, scored: u64) -> Option<Self> {
        (scored > 0).then(|| Self::wilson(passed as f64 / scored as f64, scored as f64))
    }

    pub fn wilson(rate: f64, trials: f64) -> Self {
        let shrink = Z * Z / trials;
        let middle = (rate + shrink / 2.0) / (1.0 + shrink);
        let half = Z * (rate * (1.0 - rate) / trials + shrink / (4.0 * trials)).sqrt() / (1.0 + shrink);
        Self { rate, low: (middle - half).clamp(0.0, rate), high: (middle + half).clamp(rate, 1.0) }
    }
}
