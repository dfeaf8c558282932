//! Accumulates statistics over the results of a step's data rows, or of one group of those rows.

use std::collections::BTreeMap;

use longshore_core::view::Verdict;
use longshore_inputs::rows::{Digest, digest, task_of};
use longshore_wire::results::record::Record;
use longshore_wire::results::summary::{Counts, Mean, PassAtK, Scores};

use super::statistics::{Clusters, pass_at_k};

/// The maximum number of distinct output values for which a mean is computed. The limit bounds memory if every row uses
/// a new name.
const MEANS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Tally {
    counts: Counts,
    clusters: Clusters,
    pass_at_k: Vec<SumsAtK>,
    means: BTreeMap<String, Mean>,
    /// The number of the data row that was added last. `row` accumulates the results of that row's repeats.
    row_number: u64,
    row: Trials,
    /// The results of each task, if several data rows are samples of the same task. This map is then used instead of
    /// `row`, because a task's samples need not be consecutive.
    tasks: Option<BTreeMap<Digest, Trials>>,
}

/// The results of one row or task.
#[derive(Clone, Copy, Default)]
struct Trials {
    scored: u32,
    passed: u32,
    /// The results that are `infra` or `unscored`.
    missing: u32,
}

/// The sums of the pass@k estimates of rows or tasks, for one k.
#[derive(Default)]
struct SumsAtK {
    k: u32,
    rate: f64,
    /// How many rows or tasks have k scored results.
    rows: u64,
    low: f64,
    high: f64,
    /// How many rows or tasks have k results that are scored or missing.
    rows_in_range: u64,
}

impl Tally {
    pub(super) fn new(ks: &[u32], has_samples: bool) -> Self {
        Self {
            pass_at_k: ks.iter().map(|k| SumsAtK { k: *k, ..SumsAtK::default() }).collect(),
            tasks: has_samples.then(BTreeMap::new),
            ..Self::default()
        }
    }

    /// Counts one record. INVARIANT: the repeats of a row are added consecutively.
    pub(super) fn add(&mut self, record: &Record) {
        let Some(verdict) = record.verdict else { return };
        self.counts.add(verdict, 1);
        if matches!(verdict, Verdict::Skipped | Verdict::Cancelled) {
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
        if matches!(verdict, Verdict::Infra | Verdict::Unscored) {
            trials.missing += 1;
            return;
        }
        trials.scored += 1;
        trials.passed += u32::from(verdict == Verdict::Passed);
        for (name, value) in record.values.iter().filter_map(|(name, value)| Some((name, value.as_f64()?))) {
            if let Some(Mean { mean, min, max, count }) = self.means.get_mut(name) {
                *count += 1;
                // Update the mean incrementally, because a sum could overflow.
                *mean += value / *count as f64 - *mean / *count as f64;
                *min = min.min(value);
                *max = max.max(value);
            } else if self.means.len() < MEANS_MAX {
                self.means.insert(name.clone(), Mean { mean: value, min: value, max: value, count: 1 });
            }
        }
    }

    fn add_trials(&mut self, Trials { scored, passed, missing }: Trials) {
        self.clusters.add(scored.into(), passed.into());
        let all = scored + missing;
        for at in self.pass_at_k.iter_mut().filter(|at| at.k <= all) {
            at.low += pass_at_k(all, passed, at.k);
            at.high += pass_at_k(all, passed + missing, at.k);
            at.rows_in_range += 1;
            if at.k <= scored {
                at.rate += pass_at_k(scored, passed, at.k);
                at.rows += 1;
            }
        }
    }

    pub(super) fn finish(mut self) -> Scores {
        for trials in self.tasks.take().unwrap_or_default().into_values().chain([self.row]) {
            self.add_trials(trials);
        }
        let with_rows = self.pass_at_k.into_iter().filter(|at| at.rows > 0);
        let mean = |at: SumsAtK| PassAtK {
            k: at.k,
            rate: at.rate / at.rows as f64,
            rate_low: Some(at.low / at.rows_in_range as f64),
            rate_high: Some(at.high / at.rows_in_range as f64),
            rows: at.rows,
        };
        let range = self.counts.rate_range();
        Scores {
            counts: self.counts,
            pass_rate: self.clusters.pass_rate(),
            pass_rate_low: range.map(|range| range.low),
            pass_rate_high: range.map(|range| range.high),
            pass_at_k: with_rows.map(mean).collect(),
            means: self.means,
        }
    }
}
