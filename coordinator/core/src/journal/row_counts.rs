//! Counts the results of a step's rows.

use std::collections::BTreeMap;

use longshore_protocol::Outcome;
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::reuse::ContainerUse;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How a row counts. A row that was skipped because of its parent gets the parent's verdict.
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
    /// Scored: the row passed.
    Passed,
    /// Scored: the row failed by the user's fault, which includes timeouts and lack of memory.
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
    /// What an outcome counts as.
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

    /// The verdict for a row's outcome. An error before the command starts, such as a missing secret, says nothing
    /// about the row's answer.
    pub(crate) fn of_row(outcome: &Outcome, has_run: bool) -> Self {
        if matches!(outcome, Outcome::Error { .. }) && !has_run { Self::Infra } else { Self::of(outcome) }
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
    /// The number of rows with each verdict. Zeros are left out, as in the other maps.
    pub verdicts: BTreeMap<Verdict, u64>,
    /// The number of rows that reused the result of a row with the same cache key.
    pub cached: u64,
    /// Rows by where their container came from.
    pub containers: BTreeMap<ContainerUse, u64>,
    /// Rows by how long their command ran: entry 0 counts 0 ms, and entry n from 2^(n-1) to below 2^n ms.
    pub durations: Vec<u64>,
}

/// What one result adds to [`RowCounts`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counted {
    /// How the row counts.
    pub verdict: Verdict,
    /// Whether the result was reused from a row with the same cache key.
    pub cached: bool,
    /// Where the row's container came from.
    pub container: Option<ContainerUse>,
    /// How long the row's command ran, ms.
    pub exec_ms: Option<u64>,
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

    /// All rows that have a result.
    pub fn results(&self) -> u64 {
        self.verdicts.values().sum()
    }

    /// Adds a result (1), or takes it back (-1).
    pub(crate) fn count(&mut self, Counted { verdict, cached, container, exec_ms }: Counted, by: i64) {
        fn change<K: Ord>(counts: &mut BTreeMap<K, u64>, key: K, by: i64) {
            let count = counts.remove(&key).unwrap_or(0).saturating_add_signed(by);
            counts.extend((count > 0).then_some((key, count)));
        }
        change(&mut self.verdicts, verdict, by);
        self.cached = self.cached.saturating_add_signed(by * i64::from(cached));
        if let Some(container) = container {
            change(&mut self.containers, container, by);
        }
        if let Some(ms) = exec_ms {
            let bucket = (u64::BITS - ms.leading_zeros()) as usize;
            self.durations.resize(self.durations.len().max(bucket + 1), 0);
            self.durations[bucket] = self.durations[bucket].saturating_add_signed(by);
        }
    }
}
