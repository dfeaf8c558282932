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

pub(super) struct Tally {
    counts: Counts,
    clusters: Clusters,
    /// The pass@k estimate for each k. Each `rate` holds a sum until [`finish`](Self::finish) turns it into a mean.
    pass_at_k: Vec<PassAtK>,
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

    /// Counts one record. INVARIANT: the repeats of a row are added consecutively.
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
                // Update the mean incrementally, because a sum could overflow.
                *mean += value / *count as f64 - *mean / *count as f64;
                *min = min.min(value);
                *max = max.max(value);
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
