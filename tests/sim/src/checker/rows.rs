//! Checks P32: each row has exactly one result, produced by its own command on its own files, and the entries of
//! finished rows have been removed from the journal.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::{Entry, OpenedRow, Verdict};
use longshore_core::view::{RowView, StepView};
use longshore_pipeline::RowId;
use longshore_protocol::Outcome;

use super::Checker;
use crate::plan::{Image, ROW_EXIT, RowsPlan, RunPlan};

impl Checker<'_> {
    pub(super) fn check_rows(&self, run: &RunPlan, rows: &RowsPlan) {
        let Some(state) = self.tables.run(run.id).filter(|state| state.done) else {
            return self.violated(format!("{} was accepted, but never settled (promise 4)", run.id));
        };
        self.check_openings(rows);
        for member in state.view.steps.iter().filter(|step| rows.members().contains(&step.step.as_str())) {
            self.check_results(run, rows, member);
        }
    }

    /// Checks that each row is opened once, plus once for each retry by the user and for each restart, and that no more
    /// rows are open at a time than the step allows.
    fn check_openings(&self, rows: &RowsPlan) {
        let mut opened = BTreeSet::new();
        let mut open = BTreeSet::new();
        let mut retries_parent = false;
        let all: BTreeMap<_, _> = self.tables.journal.iter().chain(&self.tables.archived).collect();
        for (seq, row) in all {
            match &row.entry {
                Entry::RetryAsked { steps, .. } => {
                    opened.clear();
                    retries_parent = steps.len() > rows.members().len();
                }
                Entry::RowOpened { opened: row, .. } => {
                    open.insert(row.steps[0].execution);
                    let verdicts = row.steps.iter().map(|step| step.earlier.map(|earlier| earlier.counted.verdict));
                    let had_passed = verdicts.into_iter().all(|verdict| verdict == Some(Verdict::Passed));
                    if !opened.insert((row.id(), row.restarts))
                        || had_passed
                        || (row.restarts > 0 && self.is_faultless())
                    {
                        self.violated(format!("#{seq} {:?} opens again (P32)", row.id()));
                    }
                    if !retries_parent && replaces_unscored_answer(row) {
                        self.violated(format!("#{seq} {:?} gets a new answer without a restart (P32)", row.id()));
                    }
                    if open.len() as u64 > rows.parallel || self.tables.journal.contains_key(seq) {
                        self.violated(format!("#{seq} exceeds `parallel`, or has stayed in the journal (P32)"));
                    }
                    self.world.count(match (row.restarts, row.steps[0].earlier) {
                        (1.., _) => "row restarted",
                        (0, Some(_)) if row.kept.is_some() => "answer kept",
                        (0, Some(_)) => "row retried",
                        (0, None) => "row opened",
                    });
                }
                Entry::RowClosed { row, .. } if !open.remove(row) => {
                    self.violated(format!("#{seq} closes a row that is not open (P32)"));
                }
                _ => {}
            }
        }
    }

    fn check_results(&self, run: &RunPlan, rows: &RowsPlan, member: &StepView) {
        let results = self.tables.results_after(run.id, &member.step, RowId::default());
        let results: Vec<&RowView> = results.map(|(stored, _)| &stored.view).collect();
        let mut verdicts = BTreeMap::new();
        for view in &results {
            *verdicts.entry(view.verdict.unwrap_or(Verdict::Skipped)).or_insert(0) += 1;
            if !self.is_possible(run, rows, view) {
                self.violated(format!("{view:?} is no possible result (promise 2)"));
            }
        }
        if member.rows.as_ref().map(|shown| &shown.counts.verdicts) != Some(&verdicts) {
            self.violated(format!("{member:?} counts other results than {verdicts:?} (P32)"));
        }
        // Rows that never started end together with their step. Their results may be missing only if the blob with the
        // rows was lost.
        let may_lack = match &member.outcome {
            Some(Outcome::Cancelled { .. }) => true,
            Some(Outcome::Infra { .. } | Outcome::Skipped { .. }) => !self.is_faultless(),
            _ => false,
        };
        if !may_lack && results.len() as u64 != rows.count * u64::from(rows.repeat) {
            self.violated(format!("{member:?} has {} results (P32)", results.len()));
        }
    }

    fn is_faultless(&self) -> bool {
        self.plan.is_quiet() && self.plan.image == Image::InRegistry
    }

    fn is_possible(&self, run: &RunPlan, rows: &RowsPlan, row: &RowView) -> bool {
        let RowId { number, repeat } = row.id;
        let seen = [("prepared".to_owned(), "1".to_owned()), (format!("row{number}"), repeat.to_string())];
        let values = row.view.outputs.as_ref().map(|outputs| &outputs.values);
        match (row.verdict, &row.view.outcome) {
            (Some(Verdict::Passed), _) => number != rows.fails && values == Some(&seen.into()),
            (Some(Verdict::Failed), Some(Outcome::Failed { exit: ROW_EXIT } | Outcome::Skipped { .. })) => {
                number == rows.fails
            }
            (Some(Verdict::Infra), _) => !self.is_faultless(),
            (Some(Verdict::Cancelled), _) => run.cancelled_ms.is_some() || run.timeout_s.is_some(),
            _ => false,
        }
    }
}

/// Whether a retried row drops an answer that had passed, although only its check had no score.
fn replaces_unscored_answer(row: &OpenedRow) -> bool {
    let earlier: Vec<_> = row.steps.iter().filter_map(|step| Some(step.earlier?.counted.verdict)).collect();
    matches!(earlier[..], [Verdict::Passed, Verdict::Infra | Verdict::Unscored])
        && row.kept.is_none()
        && row.restarts == 0
}
