//! Adds up the records of a step, or of one group of its rows.

use std::collections::BTreeMap;

use longshore_core::view::Verdict;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::record::Record;
use super::statistics::{Clusters, PassRate, pass_at_k};
use crate::rows::{Digest, digest, task_of};

/// Values that get a mean. Rows that each invent a name must not fill the memory.
const MEANS_MAX: usize = 256;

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

    pub(crate) fn add(&mut self, verdict: Verdict, count: u64) {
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

pub(super) struct Tally {
    counts: Counts,
    clusters: Clusters,
    /// Until [`finish`](Self::finish), `rate` is a sum.
    pass_at_k: Vec<PassAtK>,
    means: BTreeMap<String, Mean>,
    /// The number of the last row, and its repeats so far.
    row_number: u64,
    row: Trials,
    /// Takes the place of `row` if the rows are samples, which may come in any order.
    tasks: Option<BTreeMap<Digest, Trials>>,
}

/// The results of one row or task.
#[derive(Clone, Copy, Default)]
struct Trials {
    scored: u32,
    passed: u32,
}

impl Tally {
    pub(super) fn new(ks: &[u32], has_samples: bool) -> Self {
        Self {
            counts: Counts::default(),
            clusters: Clusters::default(),
            pass_at_k: ks.iter().map(|k| PassAtK { k: *k, rate: 0.0, rows: 0 }).collect(),
            means: BTreeMap::new(),
            row_number: 0,
            row: Trials::default(),
            tasks: has_samples.then(BTreeMap::new),
        }
    }

    /// INVARIANT: the repeats of a row come one after the other.
    pub(super) fn add(&mut self, record: &Record) {
        let Some(verdict) = record.verdict else { return };
        self.counts.add(verdict, 1);
        if !matches!(verdict, Verdict::Passed | Verdict::Failed) {
            return;
        }
        if self.row_number != record.number {
            self.add_trials(self.row);
            self.row = Trials::default();
            self.row_number = record.number;
        }
        let trials = match &mut self.tasks {
            Some(tasks) => tasks.entry(digest(task_of(&record.key))).or_default(),
            None => &mut self.row,
        };
        trials.scored += 1;
        trials.passed += u32::from(verdict == Verdict::Passed);
        for (name, value) in record.values.iter().filter_map(|(name, value)| Some((name, value.as_f64()?))) {
            if let Some(Mean { mean, min, max, count }) = self.means.get_mut(name) {
                *count += 1;
                // A sum could overflow.
                *mean += value / *count as f64 - *mean / *count as f64;
                (*min, *max) = (min.min(value), max.max(value));
            } else if self.means.len() < MEANS_MAX {
                self.means.insert(name.clone(), Mean { mean: value, min: value, max: value, count: 1 });
            }
        }
    }

    fn add_trials(&mut self, Trials { scored, passed }: Trials) {
        self.clusters.add(scored.into(), passed.into());
        for at in self.pass_at_k.iter_mut().filter(|at| at.k <= scored) {
            at.rate += pass_at_k(scored, passed, at.k);
            at.rows += 1;
        }
    }

    pub(super) fn finish(mut self) -> Scores {
        for trials in self.tasks.take().unwrap_or_default().into_values().chain([self.row]) {
            self.add_trials(trials);
        }
        let with_rows = self.pass_at_k.into_iter().filter(|at| at.rows > 0);
        let pass_at_k = with_rows.map(|at| PassAtK { rate: at.rate / at.rows as f64, ..at }).collect();
        Scores { counts: self.counts, pass_rate: self.clusters.pass_rate(), pass_at_k, means: self.means }
    }
}
