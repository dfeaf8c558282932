//! Opens the rows that the user retries (P32).
//!
//! A row without a score keeps its answer. Only the steps that have no score run again, with those that depend on them.
//! A new answer would give a second chance to just those answers that break their tests.

use std::collections::BTreeSet;

use longshore_pipeline::{RowId, SnapshotRule};
use longshore_protocol::control::Control;
use longshore_protocol::{ExecutionId, Outcome, RunId};

use super::rows::opening;
use super::{Core, Decision};
use crate::journal::{Earlier, Entry, KeptSteps, Millis, OpenedRow, RetriedRow, RowCursor, Verdict, snapshots_left};
use crate::state::{Run, Stage, of_opening};

/// How much the kept files of one step's rows may take if workers evict nothing. This equals the default limit for all
/// of a machine's stored runs.
const LOCAL_BYTES_MAX: u64 = 10 << 30;

/// The least that a kept snapshot counts, because an Engine also slows down with the number of its images.
const SNAPSHOT_BYTES_MIN: u64 = 1 << 20;

impl Core {
    pub(super) fn open_retried(&mut self, id: RunId, head: usize, row: &RetriedRow, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let cursor = run.rows.sets[&head].checkpoint.cursor;
        let retried = Some(RowId { number: row.row.number, repeat: row.repeat });
        let cursor = RowCursor { retried, retries_left: cursor.retries_left.saturating_sub(1), ..cursor };
        let mut whole = opening(run, head, row.row.clone(), row.repeat, cursor);
        for (step, earlier) in whole.steps.iter_mut().zip(&row.earlier) {
            step.earlier = Some(*earlier);
        }
        let execution = run.steps[head].execution;
        let places = places_to_keep(run, head, row);
        let with_answer = self.keeping(&whole, &places, row);
        let is_kept = with_answer.is_some_and(|opened| {
            self.try_append(Entry::RowOpened { run: id, execution, opened: Box::new(opened) }, now, out).is_ok()
        });
        if is_kept {
            self.skip_blocked_steps(id, head, now, out);
        } else {
            // If steps should have been kept but cannot be restored, this is a restart.
            whole.restarts = u32::from(!places.is_empty());
            self.open_row(id, head, whole, now, out);
        }
        let kept = if is_kept { places } else { BTreeSet::new() };
        self.remove_replaced_files(id, head, row, &kept, out);
    }

    /// Changes the opening of a whole row so that the steps at `places` are kept. `None` if there are none.
    fn keeping(&self, whole: &OpenedRow, places: &BTreeSet<usize>, row: &RetriedRow) -> Option<OpenedRow> {
        let before = last_opening(row).filter(|_| !places.is_empty())?;
        let mut opened = whole.clone();
        let mut kept = KeptSteps { entries: Vec::new(), last_lines: [].into() };
        let mut executions = BTreeSet::new();
        for &place in places {
            let mut step = before.steps.get(place)?.clone();
            // The step's own attempts are restored, so its earlier attempts stay what they were.
            step.earlier = Some(Earlier {
                counted: row.earlier.get(place)?.counted,
                attempts: step.earlier.map_or(0, |earlier| earlier.attempts).saturating_add(before.restarts),
                failed: step.earlier.is_some_and(|earlier| earlier.failed),
            });
            kept.last_lines.extend(row.last_lines.get(place)?.clone().map(|line| (step.execution, line)));
            executions.insert(step.execution);
            opened.steps[place] = step;
        }
        let all = row.entries.iter().flat_map(|(at, entry)| entry.with_kept(*at));
        let own: Vec<_> = all.filter(|(_, entry)| is_restored(entry, &executions)).collect();
        let owners = own
            .iter()
            .filter_map(|(_, entry)| if let Entry::Accepted { worker, .. } = entry { Some(worker) } else { None });
        for worker in owners.collect::<BTreeSet<_>>() {
            let known = self.state.workers.get(worker)?;
            let hello = known.hello.clone();
            kept.entries.push((0, Entry::Joined { worker: worker.clone(), incarnation: known.incarnation, hello }));
        }
        kept.entries.extend(own.into_iter().map(|(at, entry)| (at, entry.clone())));
        opened.kept = Some(kept);
        Some(opened)
    }

    /// Skips the steps of the newest row that need a kept step which did not pass.
    fn skip_blocked_steps(&mut self, id: RunId, head: usize, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let first = of_opening(run.rows.sets[&head].checkpoint.cursor.opened, head);
        let kept = run.steps_of_row(first).filter(|step| run.is_kept(*step));
        let edges = kept.flat_map(|before| run.dependents(before).map(move |after| (before, after)));
        for (before, after) in edges.filter(|(before, after)| run.blocks(*before, *after)).collect::<Vec<_>>() {
            let run = &self.state.runs[&id];
            if run.steps[after].stage != Stage::Settled {
                let because = run.planned(before).name.to_string();
                self.settle(id, after, Outcome::Skipped { because }, now, out);
            }
        }
    }

    /// Removes the snapshots that were kept for this retry, unless their steps are at the places in `kept`.
    fn remove_replaced_files(
        &self,
        id: RunId,
        head: usize,
        row: &RetriedRow,
        kept: &BTreeSet<usize>,
        out: &mut Decision,
    ) {
        let Some(before) = last_opening(row) else { return };
        let run = &self.state.runs[&id];
        for (execution, worker, snapshot) in snapshots_left(row.entries.iter().map(|(_, entry)| entry)) {
            let mut steps = before.steps.iter().zip(&run.rows.sets[&head].members).enumerate();
            let is_replaced = steps.any(|(place, (step, member))| {
                step.execution == execution
                    && !kept.contains(&place)
                    && run.planned(*member).snapshot == SnapshotRule::Auto
            });
            if is_replaced {
                self.tell(worker, Control::RemoveSnapshot { snapshot: snapshot.clone() }, out);
            }
        }
    }

    /// Returns how many bytes of files a finished row keeps for a retry, or `None` if there is no room for them.
    pub(super) fn room_for_kept_files(&self, run: &Run, step: usize) -> Option<u64> {
        let kept =
            run.steps_of_row(step).filter(|it| run.available_files(*it).is_some() && run.has_ephemeral_files(*it));
        let sizes = kept.map(|step| run.steps[step].attempts.last().and_then(|last| last.result()?.snapshot_bytes));
        let bytes = sizes.map(|bytes| bytes.unwrap_or(0).max(SNAPSHOT_BYTES_MIN)).fold(0, u64::saturating_add);
        let total = run.rows.set_of(step)?.checkpoint.kept_bytes.saturating_add(bytes);
        (self.config.workers_evict || total <= LOCAL_BYTES_MAX).then_some(bytes)
    }
}

/// Chooses the steps of a retried row that keep their results, by their places in the row.
fn places_to_keep(run: &Run, head: usize, row: &RetriedRow) -> BTreeSet<usize> {
    let set = &run.rows.sets[&head];
    let verdicts = || row.earlier.iter().map(|earlier| earlier.counted.verdict);
    let is_missing = |verdict| matches!(verdict, Verdict::Infra | Verdict::Unscored);
    let has_answer = verdicts().any(is_missing) || last_opening(row).is_some_and(|opened| opened.kept.is_some());
    // The user asks for a new answer by retrying a row that has failed, or a step that all rows depend on.
    let is_replaced = |verdict| verdict == Verdict::Failed && set.retried.contains(&verdict);
    if !has_answer || verdicts().any(is_replaced) || set.retried.contains(&Verdict::Passed) {
        return BTreeSet::new();
    }
    let open = set.members.iter().zip(verdicts()).filter(|(member, verdict)| {
        is_missing(*verdict) || *verdict == Verdict::Cancelled || run.cancelled_by(**member).is_some()
    });
    let again = run.with_all_dependents(open.map(|(member, _)| *member));
    (0..set.members.len()).filter(|place| !again.contains(&set.members[*place])).collect()
}

fn last_opening(row: &RetriedRow) -> Option<&OpenedRow> {
    if let (_, Entry::RowOpened { opened, .. }) = row.entries.first()? { Some(opened) } else { None }
}

/// Version 0.3.0 has rebuilt the files of rows. Those rebuilds are left out, because their files are gone.
fn is_restored(entry: &Entry, executions: &BTreeSet<ExecutionId>) -> bool {
    entry.execution().is_some_and(|execution| executions.contains(&execution))
        && !matches!(entry, Entry::RebuildStarted { .. })
}
