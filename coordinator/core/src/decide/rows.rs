//! Runs the rows of a data set, keeping only a few of them in memory at a time (P32). The step with `for_each` is
//! called the *head*. The head and the later steps that run for the same rows are the *members*. When a row is loaded
//! (*opened*), it gets one instance of each member. The row *closes* when those instances have finished and their logs
//! are stored. A member finishes when no rows are left.

use longshore_pipeline::{ROWS_MAX, RowId, RowSource};
use longshore_protocol::event::AttemptResult;
use longshore_protocol::features::ROW_BYTES_MAX;
use longshore_protocol::{ExecutionId, Outcome, RunId};

use super::{Core, Decision};
use crate::journal::{
    BeforeRestart, End, Entry, Millis, OpenedRow, RowCursor, RowStep, RowsAnswer, RowsAsker, RowsQuestion, RowsWanted,
    StoredRow,
};
use crate::state::{Run, Stage, member_of};

/// How many data set rows a run can have in progress for each slot of a step's pool. One row is running, one is queued,
/// one is still sending its log, and one covers the time needed to read more rows.
const OPEN_PER_SLOT: usize = 4;

/// How many rows are loaded in addition to the per-slot allowance, so that even a pool without workers shows a backlog
/// that triggers scaling.
const OPEN_BESIDE_SLOTS: usize = 64;

/// Each `for_each` step can always have this many rows in progress, however many the run's other steps have. This is
/// also the smallest batch of rows that is worth reading.
const OPEN_MIN: usize = 8;

/// If the data set rows that a run has in memory exceed this total size, each of its steps loads only one row at a
/// time.
const OPEN_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The maximum number of data set rows that are loaded in one transaction.
const PAGE_ROWS: usize = 256;

impl Core {
    /// Decides the next action for an unfinished step that runs once per data set row. Called when the step or one of
    /// its rows has changed.
    pub(super) fn decide_member(&mut self, id: RunId, index: usize, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let step = &run.steps[index];
        let cancelled_by = run.cancelled_by(index);
        let Some(set) = run.rows.sets.get(&index) else {
            // This step ends only after the `for_each` step that supplies its rows has ended, even if the run is
            // cancelled.
            if step.blockers == 0 {
                self.settle(id, index, run.outcome_of_rows(index), now, out);
            }
            return;
        };
        let not_before = match step.stage {
            Stage::Waiting { not_before } => not_before,
            Stage::Ended => return self.retry_or_settle(id, index, cancelled_by, now, out),
            Stage::Attempting | Stage::Settled => return,
        };
        if cancelled_by.is_none() {
            if step.blockers > 0 || now < not_before || self.run_before(id).is_some() {
                return;
            }
            if run.awaits_evaluation(index) {
                return self.evaluate(id, index, now, out);
            }
            if !set.is_exhausted() {
                return self.ask_for_rows(id, index, now, out);
            }
        }
        if set.open == 0 {
            self.settle(id, index, run.outcome_of_rows(index), now, out);
        }
    }

    fn ask_for_rows(&mut self, id: RunId, head: usize, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let limit = self.room(run, head, OPEN_MIN).min(PAGE_ROWS);
        let by = asker(run, head);
        if limit == 0 || self.reading_rows.contains(&(id, by.head)) {
            return;
        }
        match question(run, head, limit) {
            Ok(question) => {
                self.reading_rows.insert((id, by.head));
                let used_paths = run.rows.sets[&head].used_paths.clone();
                out.rows_wanted.push(RowsWanted { by, question, used_paths });
            }
            Err(reason) => self.fail_rows(id, head, Outcome::Error { reason }, now, out),
        }
    }

    /// How many more rows the `for_each` step `head` can load now. The run's steps share an allowance of rows in
    /// progress. If fewer than `worth` rows of that allowance remain, it is treated as used up.
    fn room(&self, run: &Run, head: usize, worth: usize) -> usize {
        let set = &run.rows.sets[&head];
        let open = usize::try_from(set.open).unwrap_or(usize::MAX);
        if run.rows.open_bytes > OPEN_BYTES_MAX {
            return usize::from(open == 0);
        }
        let slots = |member: &usize| self.slots.of_pool(&run.planned(*member).spec.pool).slots;
        let busy = set.members.iter().map(slots).max().unwrap_or(0) * OPEN_PER_SLOT;
        let taken = run.rows.open_in.get(&run.planned(head).spec.pool).copied().unwrap_or(0);
        let shared = Some((busy + OPEN_BESIDE_SLOTS).saturating_sub(taken)).filter(|room| *room >= worth).unwrap_or(0);
        let mut allowed = set.for_each.parallel.map_or(usize::MAX, |parallel| parallel as usize);
        // P24: load fewer rows at a time if each names its own image, because loading a row causes a pull.
        if !set.for_each.image_fields.is_empty() {
            allowed = allowed.min(busy.max(OPEN_MIN));
        }
        shared.max(OPEN_MIN.saturating_sub(open)).min(allowed.saturating_sub(open))
    }

    pub(super) fn on_rows(&mut self, by: RowsAsker, answer: &RowsAnswer, now: Millis, out: &mut Decision) {
        let was_asked = self.reading_rows.remove(&(by.run, by.head));
        let Some((run, head)) = self.state.runs.get(&by.run).and_then(|run| Some((run, run.find(&by.head)?))) else {
            return;
        };
        self.changed.insert((by.run, head));
        let step = &run.steps[head];
        let is_ready = matches!(step.stage, Stage::Waiting { .. }) && step.evaluated.is_some();
        if !was_asked || by != asker(run, head) || !is_ready || run.cancelled_by(head).is_some() {
            return;
        }
        let id = by.run;
        let execution = by.head;
        match answer {
            RowsAnswer::Prepared(data) => {
                self.append(Entry::RowsPrepared { run: id, execution, data: data.clone() }, now, out);
            }
            RowsAnswer::Next(rows) if rows.is_empty() || !rows.iter().all(is_valid) => {
                let reason = "its stored rows are damaged, or fewer than the pipeline says".to_owned();
                self.fail_rows(id, head, Outcome::Error { reason }, now, out);
            }
            RowsAnswer::Next(rows) => self.open_next(id, head, rows, now, out),
            RowsAnswer::Retried(rows) if rows.is_empty() => {
                self.append(Entry::RowsReopened { run: id, execution }, now, out);
            }
            RowsAnswer::Retried(rows) => {
                for row in rows {
                    if self.room(&self.state.runs[&id], head, 1) == 0 {
                        break;
                    }
                    self.open_retried(id, head, row, now, out);
                }
            }
            RowsAnswer::Failed(outcome) => self.fail_rows(id, head, outcome.clone(), now, out),
        }
    }

    /// Fails a step whose data set cannot be read. If rows are still in progress, they finish first, and the read is
    /// then tried again.
    fn fail_rows(&mut self, id: RunId, head: usize, outcome: Outcome, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        if run.rows.sets[&head].open > 0 {
            self.changed.remove(&(id, head));
            return;
        }
        let execution = run.steps[head].execution;
        let attempt = run.steps[head].last().next();
        let end = End::Finished(AttemptResult::bare(outcome));
        self.append(Entry::Ended { run: id, execution, attempt, end }, now, out);
    }

    /// Starts rows that have not run before. All repeats of a row are started before the next row.
    fn open_next(&mut self, id: RunId, head: usize, rows: &[StoredRow], now: Millis, out: &mut Decision) {
        for _ in 0..PAGE_ROWS {
            let run = &self.state.runs[&id];
            let set = &run.rows.sets[&head];
            let cursor = set.checkpoint.cursor;
            let repeats = set.for_each.repeat;
            let Ok(next) = rows.binary_search_by_key(&cursor.offset, |row| row.offset) else { return };
            if set.is_exhausted() || self.room(run, head, 1) == 0 {
                return;
            }
            let repeat = 1 + u32::try_from(cursor.begun % u64::from(repeats)).expect("less than a number of 32 bits");
            let offset = if repeat == repeats { rows[next].end } else { cursor.offset };
            let cursor = RowCursor { begun: cursor.begun + 1, offset, ..cursor };
            self.open_row(id, head, opening(run, head, rows[next].clone(), repeat, cursor), now, out);
        }
    }

    pub(super) fn open_row(&mut self, id: RunId, head: usize, opened: OpenedRow, now: Millis, out: &mut Decision) {
        let execution = self.state.step(id, head).execution;
        self.append(Entry::RowOpened { run: id, execution, opened: Box::new(opened) }, now, out);
    }

    /// Marks the data set row that `step` belongs to as finished, if all its steps have ended and their logs are
    /// stored.
    pub(super) fn close_row(&mut self, id: RunId, step: usize, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let Some(row) = run.rows.row_of(step).filter(|_| run.may_close(step)) else { return };
        let set = run.rows.set_of(step).expect("a row has a set");
        let mut checkpoint = Box::new(set.checkpoint.clone());
        let restarted = self.restarted(run, step);
        let kept_bytes = self.room_for_kept_files(run, step).filter(|_| restarted.is_none());
        if restarted.is_none() {
            checkpoint.closed += 1;
            checkpoint.kept_bytes = checkpoint.kept_bytes.saturating_add(kept_bytes.unwrap_or(0));
            for ((counts, step), earlier) in checkpoint.counts.iter_mut().zip(run.steps_of_row(step)).zip(&row.earlier)
            {
                if let Some(earlier) = earlier {
                    counts.count(earlier.counted, -1);
                }
                counts.count(run.counted(step), 1);
            }
        }
        let first = run.rows.row_index(step);
        let head = member_of(first);
        let execution = run.steps[head].execution;
        let row = run.steps[first].execution;
        if kept_bytes.is_none() {
            for step in run.steps_of_row(first).collect::<Vec<_>>() {
                self.drop_files(id, step, now, out);
            }
        }
        self.store_use_of_image(id, first, out);
        self.append(Entry::RowClosed { run: id, execution, row, checkpoint }, now, out);
        if let Some(opened) = restarted {
            self.open_row(id, head, opened, now, out);
        }
    }

    /// Removes a run's finished rows from memory. The caller must have saved their results, and answers later queries
    /// from the saved results.
    pub fn forget_closed_rows(&mut self, id: RunId) {
        let Some(run) = self.state.runs.get_mut(&id) else { return };
        let mut forgotten = run.forget_closed_rows();
        forgotten.sort_unstable();
        self.fleet.transfers.forget_where(id, |step| step.is_some_and(|step| forgotten.binary_search(&step).is_ok()));
        for step in forgotten {
            self.stranded.remove(&(id, step));
        }
        self.forget_missing_images(id);
    }
}

fn asker(run: &Run, head: usize) -> RowsAsker {
    RowsAsker { run: run.id, retries: run.retries, head: run.steps[head].execution }
}

/// Builds the request for a step's next rows. The error is a message for the pipeline's author.
fn question(run: &Run, head: usize, limit: usize) -> Result<RowsQuestion, String> {
    let set = &run.rows.sets[&head];
    let Some(data) = &set.for_each.data else {
        let outputs = match &set.for_each.source {
            RowSource::Range { .. } => None,
            RowSource::Output { step, .. } => {
                let files = run.named(step).and_then(|step| run.outputs(step)?.files.clone());
                Some(files.ok_or_else(|| format!("its rows are missing: {step} handed out no files"))?)
            }
            RowSource::File { path } => return Err(format!("{path} was never uploaded")),
        };
        return Ok(RowsQuestion::Prepare { for_each: Box::new(set.for_each.clone()), outputs });
    };
    let blob = data.in_running_order().0.clone();
    let cursor = set.checkpoint.cursor;
    Ok(match cursor.retried {
        Some(after) => {
            let members = set.members.iter().map(|member| run.planned(*member).name.clone()).collect();
            RowsQuestion::Retried { blob, members, verdicts: set.retried.clone(), after, limit }
        }
        None => RowsQuestion::Next { blob, offset: cursor.offset, limit: limit.div_ceil(set.for_each.repeat as usize) },
    })
}

/// Validates a stored row, because a client may have made the blob by hand.
fn is_valid(StoredRow { number, key, json, file, .. }: &StoredRow) -> bool {
    let fits_in_job = file.is_some() || json.len() <= ROW_BYTES_MAX;
    (1..=ROWS_MAX).contains(number) && fits_in_job && !key.contains(char::is_control)
}

/// Gives a row new instances of the members.
pub(super) fn opening(run: &Run, head: usize, row: StoredRow, repeat: u32, cursor: RowCursor) -> OpenedRow {
    let id = RowId { number: row.number, repeat };
    let cursor = RowCursor { opened: cursor.opened + 1, ..cursor };
    let steps = run.rows.sets[&head].members.iter().map(|member| RowStep {
        name: id.name(&run.planned(*member).name),
        execution: ExecutionId::of_row(run.steps[*member].execution, cursor.opened),
        earlier: None,
        before_restart: BeforeRestart::default(),
    });
    OpenedRow { row, repeat, steps: steps.collect(), cursor, restarts: 0, kept: None }
}
