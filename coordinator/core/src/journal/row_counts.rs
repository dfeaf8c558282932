//! Counts the results of a step's rows.

use std::collections::BTreeMap;

use longshore_protocol::Outcome;
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::reuse::ContainerUse;
use longshore_protocol::serialize::is_default;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The category in which a data set row's result is counted. A row that was skipped because of its parent step gets the
/// parent's verdict.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    JsonSchema,
    strum::IntoStaticStr,
    strum::VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Verdict {
    /// The row passed. It counts towards the pass rate.
    Passed,
    /// The row failed by the user's fault, which includes timeouts and lack of memory. It counts towards the pass rate.
    Failed,
    /// The fleet could not run the row, or an `error` kept its command from starting.
    Infra,
    /// The row declared itself unscored in its last attempt.
    Unscored,
    /// The row's `when` is false.
    Skipped,
    /// The row was cancelled.
    Cancelled,
}

impl Verdict {
    /// Converts a step's outcome to a verdict.
    pub fn of(outcome: &Outcome) -> Self {
        match outcome {
            Outcome::Passed => Self::Passed,
            Outcome::Infra { .. } if outcome.cause() == Some(InfraCause::Unscored) => Self::Unscored,
            Outcome::Infra { .. } => Self::Infra,
            Outcome::Skipped { .. } => Self::Skipped,
            Outcome::Cancelled { .. } => Self::Cancelled,
            Outcome::Failed { .. }
            | Outcome::Signaled { .. }
            | Outcome::TimedOut
            | Outcome::OomKilled
            | Outcome::Error { .. } => Self::Failed,
        }
    }

    /// The verdict for a row's outcome. An error before the command starts, such as a missing secret, counts as
    /// `Infra`, because the row was never tested.
    pub(crate) fn of_row(outcome: &Outcome, has_judged: bool) -> Self {
        if matches!(outcome, Outcome::Error { .. }) && !has_judged { Self::Infra } else { Self::of(outcome) }
    }

    /// The verdict's name in JSON and in the store.
    pub fn word(self) -> &'static str {
        self.into()
    }
}

/// The results of one step's rows. A row that the user retried counts with its newest result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RowCounts {
    /// The number of rows with each verdict. The maps in this struct omit counts of zero.
    pub verdicts: BTreeMap<Verdict, u64>,
    /// The number of rows that reused the result of a row with the same cache key.
    pub cached: u64,
    /// The number of rows that started again from their first step, because their files were lost. Added in format 13.
    #[serde(skip_serializing_if = "is_default")]
    pub restarted: u64,
    /// The number of rows for each way of getting a container, such as creating or reusing one.
    pub containers: BTreeMap<ContainerUse, u64>,
    /// A histogram of how long the rows' commands ran. Entry 0 counts durations of 0 ms. Entry n counts those of at
    /// least 2^(n-1) ms and less than 2^n ms.
    pub durations: Vec<u64>,
}

/// What one result adds to [`RowCounts`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counted {
    /// The category in which the row is counted, such as passed or failed.
    pub verdict: Verdict,
    /// Whether the result was reused from a row with the same cache key.
    pub cached: bool,
    /// Where the row's container came from.
    pub container: Option<ContainerUse>,
    /// How long the row's command ran, ms.
    pub exec_ms: Option<u64>,
    /// Whether the row has ever been restarted because its files were lost. Added in format 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restarted: bool,
}

/// The lowest and the highest pass rate that the `infra` and `unscored` rows allow, each from 0 to 1.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct RateRange {
    /// The rate if all of those rows had failed.
    pub low: f64,
    /// The rate if all of those rows had passed.
    pub high: f64,
}

impl RateRange {
    /// The range for `missing` rows that are `infra` or `unscored`. `None` if there are no rows at all.
    pub fn of(passed: u64, failed: u64, missing: u64) -> Option<Self> {
        let all = (passed + failed + missing) as f64;
        (all > 0.0).then(|| Self { low: passed as f64 / all, high: (passed + missing) as f64 / all })
    }

    /// Whether a missing score could change the rate. Only such a range is worth showing to people.
    pub fn is_open(&self) -> bool {
        self.low < self.high
    }
}

impl RowCounts {
    /// The rows with this verdict.
    pub fn of(&self, verdict: Verdict) -> u64 {
        self.verdicts.get(&verdict).copied().unwrap_or(0)
    }

    /// The rows that passed or failed: the denominator of the pass rate.
    pub fn scored(&self) -> u64 {
        self.of(Verdict::Passed) + self.of(Verdict::Failed)
    }

    /// The pass rates that the `infra` and `unscored` rows allow.
    pub fn rate_range(&self) -> Option<RateRange> {
        let missing = self.of(Verdict::Infra) + self.of(Verdict::Unscored);
        RateRange::of(self.of(Verdict::Passed), self.of(Verdict::Failed), missing)
    }

    /// All rows that have a result.
    pub fn results(&self) -> u64 {
        self.verdicts.values().sum()
    }

    /// Adds a result to the counts if `by` is 1, or removes it if `by` is -1.
    pub(crate) fn count(&mut self, Counted { verdict, cached, container, exec_ms, restarted }: Counted, by: i64) {
        fn change<K: Ord>(counts: &mut BTreeMap<K, u64>, key: K, by: i64) {
            let count = counts.remove(&key).unwrap_or(0).saturating_add_signed(by);
            counts.extend((count > 0).then_some((key, count)));
        }
        change(&mut self.verdicts, verdict, by);
        self.cached = self.cached.saturating_add_signed(by * i64::from(cached));
        self.restarted = self.restarted.saturating_add_signed(by * i64::from(restarted));
        if let Some(container) = container {
            change(&mut self.containers, container, by);
        }
        if let Some(ms) = exec_ms {
            let bucket = ms.bit_width() as usize;
            self.durations.resize(self.durations.len().max(bucket + 1), 0);
            self.durations[bucket] = self.durations[bucket].saturating_add_signed(by);
        }
    }
}
