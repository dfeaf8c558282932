//! Handles a user's request to retry a finished run, and selects the steps that run again.

use std::collections::{BTreeMap, BTreeSet};

use longshore_pipeline::RowSource;
use longshore_protocol::{ExecutionId, Outcome, RunId};

use super::{Core, Decision};
use crate::journal::{Entry, Millis, NotPassed, Verdict};
use crate::state::{Illegal, JournalState, Run};

/// Why a run cannot be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotRetried {
    /// The run is not in memory.
    Unknown,
    /// The run is not settled.
    Open,
    /// Every step passed.
    AllPassed,
    /// No step can be retried. Either no step has one of the requested outcomes, or all matching steps depend on a step
    /// that did not pass and is not being retried.
    Nothing,
    /// The only failures are failed data set rows, which are retried only on explicit request.
    RowsAreScored,
    /// The retry would rerun a step that produced a data set, but a `for_each` step has already read that data set.
    RowsAreRead,
}

impl Core {
    /// The steps that a retry would run, in the pipeline's order. These are the requested steps and their dependents. A
    /// step is left out if one of its dependencies did not pass and is not retried. A step is not selected merely
    /// because its `when` condition was false. An allowed failure is retried only if its step is in `named` or its
    /// files are needed.
    ///
    /// # Errors There is no step to retry, or the run cannot be retried.
    pub fn retryable(
        &self,
        run: RunId,
        only: &[NotPassed],
        named: &[ExecutionId],
    ) -> Result<Vec<ExecutionId>, NotRetried> {
        let run = self.state.runs.get(&run).ok_or(NotRetried::Unknown)?;
        if run.outcome.is_none() {
            return Err(NotRetried::Open);
        }
        // Naming a step with a computed matrix selects its instances. Naming a per-row step selects its `for_each`
        // step, because a row runs again with all its steps.
        let found = named.iter().filter_map(|execution| run.find(execution));
        let meant = found.flat_map(|step| run.instances_of(step).chain([run.rows.head_of(step).unwrap_or(step)]));
        let meant: BTreeSet<usize> = meant.collect();
        let is_asked = |step: &usize| {
            if named.is_empty() {
                return is_wanted(run, *step, only);
            }
            meant.contains(step) && (is_wanted(run, *step, only) || run.is_allowed_failure(*step))
        };
        let mut asked: BTreeSet<usize> = run.users_steps().filter(is_asked).collect();
        loop {
            let chosen = with_dependents(run, &asked)?;
            let before = asked.len();
            asked.extend(allowed_failures_below(run, &chosen));
            if asked.len() > before {
                continue;
            }
            let has_failed_rows = heads_with_failed_rows(run).any(|head| named.is_empty() || meant.contains(&head));
            return match (chosen.is_empty(), run.users_steps().any(|step| is_wanted(run, step, &[]))) {
                (false, _) => Ok(chosen.into_iter().map(|step| run.steps[step].execution).collect()),
                (true, _) if has_failed_rows && !only.contains(&NotPassed::Failed) => Err(NotRetried::RowsAreScored),
                (true, false) => Err(NotRetried::AllPassed),
                (true, true) => Err(NotRetried::Nothing),
            };
        }
    }

    pub(super) fn retry(
        &mut self,
        run: RunId,
        only: &[NotPassed],
        named: &[ExecutionId],
        now: Millis,
        out: &mut Decision,
    ) {
        if let Ok(steps) = self.retryable(run, only, named) {
            // If the run has failed data set rows, write the outcomes to retry into the journal explicitly. An empty
            // list there means "all outcomes", which would retry the failed rows too.
            let has_failed_rows = heads_with_failed_rows(&self.state.runs[&run]).next().is_some();
            let only = if has_failed_rows { for_rows(only) } else { only };
            self.append(Entry::RetryAsked { run, only: only.to_vec(), steps }, now, out);
            self.scan_for_retry(run, out);
        }
    }

    /// Loads a finished run back into memory after it was [forgotten](Self::forget). `entries` are the journal entries
    /// of the run and its workers, in order. Does nothing if the run is already in memory or is unfinished.
    ///
    /// # Errors
    /// An entry cannot follow those before it. Nothing changed.
    pub fn recall(&mut self, run: RunId, entries: impl IntoIterator<Item = (Millis, Entry)>) -> Result<(), Illegal> {
        // Replay into a separate state, because in the live state the run's workers may have left or restarted.
        let mut past = JournalState::default();
        for (at, entry) in entries {
            past.apply(&entry, at)?;
        }
        if let Some(recalled) = past.runs.remove(&run).filter(Run::is_done) {
            self.state.runs.entry(run).or_insert(recalled);
        }
        Ok(())
    }
}

/// Returns the steps in `asked` and all steps that depend on them, in dependency order. A step is left out if it needs
/// a step that did not pass and is not being retried.
fn with_dependents(run: &Run, asked: &BTreeSet<usize>) -> Result<Vec<usize>, NotRetried> {
    // For each step, `after_retried` says that one of its dependencies is being retried. `blocked` says that it needs a
    // step that did not pass and is not being retried.
    let mut after_retried = vec![false; run.steps.listed.len()];
    let mut blocked = vec![false; run.steps.listed.len()];
    let mut chosen = Vec::<usize>::new();
    let mut heads = BTreeMap::new();
    let submitted = run.users_steps().filter(|step| !run.graph.placeholder.contains_key(step));
    for index in submitted.flat_map(|step| run.instances_of(step).chain([step])) {
        let mut retried = (asked.contains(&index) || after_retried[index]) && !blocked[index];
        // The steps that run for the same data set rows are retried together or not at all.
        if let Some(head) = run.rows.head_of(index) {
            retried = *heads.entry(head).or_insert(retried);
        }
        let is_chosen = |source| chosen.iter().any(|step| run.steps[*step].execution == source);
        if retried && source_of_read_rows(run, index).is_some_and(is_chosen) {
            return Err(NotRetried::RowsAreRead);
        }
        chosen.extend(retried.then_some(index));
        if let Some(&placeholder) = run.graph.placeholder.get(&index) {
            after_retried[placeholder] |= retried;
            blocked[placeholder] |= !retried && outcome_unless_passed(run, index).is_some();
        }
        // Do not propagate the retry to a step whose matrix has already been computed. A matrix is computed only once,
        // so that step now depends only on its instances.
        for &after in run.graph.dependents[index].iter().filter(|after| !run.graph.instances.contains_key(after)) {
            after_retried[after] |= retried;
            blocked[after] |= !retried && run.blocks(index, after);
        }
    }
    Ok(chosen)
}

/// The ancestors of these steps that failed with `allow_failure` and whose files are gone. They must run again, because
/// the files of a failed step are never rebuilt.
fn allowed_failures_below(run: &Run, chosen: &[usize]) -> Vec<usize> {
    let mut seen: BTreeSet<usize> = chosen.iter().copied().collect();
    let mut found = Vec::new();
    for step in chosen {
        let ancestors = std::iter::successors(run.parent(*step), |step| run.parent(*step));
        let gone = ancestors.take_while(|it| run.counts_as_passed(*it) && run.available_files(*it).is_none());
        found.extend(gone.take_while(|it| seen.insert(*it)).filter(|it| run.is_allowed_failure(*it)));
    }
    found
}

fn outcome_unless_passed(run: &Run, step: usize) -> Option<&Outcome> {
    run.steps[step].outcome.as_ref().filter(|outcome| !outcome.is_passed() && !run.is_excused(step))
}

fn heads_with_failed_rows(run: &Run) -> impl Iterator<Item = usize> {
    run.rows.sets.iter().filter(|(_, set)| set.count(&[Verdict::Failed]) > 0).map(|(head, _)| *head)
}

/// Returns the outcomes for which data set rows are retried. A failure is a valid result for a row, so failed rows are
/// retried only if `only` explicitly asks for them.
fn for_rows(only: &[NotPassed]) -> &[NotPassed] {
    if only.is_empty() { &[NotPassed::Infra, NotPassed::NotRun] } else { only }
}

/// Whether a step has one of the outcomes in `only`. A `for_each` step also matches if any of its rows does, or if a
/// later step that runs for the same rows does.
fn is_wanted(run: &Run, step: usize, only: &[NotPassed]) -> bool {
    let ended_so = |step: &usize| {
        outcome_unless_passed(run, *step).is_some_and(|it| only.is_empty() || only.iter().any(|only| only.covers(it)))
    };
    match run.rows.sets.get(&step) {
        Some(set) => {
            // A step that missed its `min_passed` can get another outcome only if its failed rows run again.
            let has_low_score = |member: usize| {
                set.is_exhausted() && run.steps[member].outcome.as_ref().is_some_and(Outcome::is_users_failure)
            };
            set.members.iter().any(|member| ended_so(member) && !has_low_score(*member))
                || set.count(&NotPassed::verdicts(for_rows(only))) > 0
        }
        None => ended_so(&step),
    }
}

/// Returns the step that produced the data set of the `for_each` step `head`, if that data set has already been read. A
/// data set is read only once, because the existing results refer to its rows.
fn source_of_read_rows(run: &Run, head: usize) -> Option<ExecutionId> {
    let for_each = &run.rows.sets.get(&head)?.for_each;
    let RowSource::Output { step, .. } = &for_each.source else { return None };
    for_each.data.is_some().then(|| ExecutionId::of_step(run.id, step))
}
