//! The state of the steps that run once per data set row, and of their rows (P32). A row is *open* while it is in
//! progress, and *closed* once it has finished.
//!
//! INVARIANT: the only trace that a closed row leaves in the state is its step's [`Checkpoint`]. So the entries of
//! closed rows can be deleted from the journal, and the checks here must not depend on them.

use std::collections::{BTreeMap, BTreeSet};

use longshore_pipeline::{ForEach, Pipeline, RowData, RowId};
use longshore_protocol::features::{OutputFiles, Row};
use longshore_protocol::{BlobHash, ExecutionId, PoolName, RunId};
use serde_json::Value;

use super::check::{Checked, ensure};
use super::compact::CompactStep;
use super::evaluated::hash_of;
use super::images::RunImage;
use super::steps::{in_same_row, is_of_row, member_of, of_opening};
use super::{Charged, Graph, JournalState, Run, Stage, Step};
use crate::journal::{
    BeforeRestart, Checkpoint, Earlier, Millis, OpenedRow, RowCounts, RowStep, StoredRow, Verdict, short_fields,
};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Rows {
    /// The state of each `for_each` step's rows, keyed by the step's index.
    pub(crate) sets: BTreeMap<usize, RowSet>,
    /// Maps each step that runs once per row to the `for_each` step that supplies its rows.
    heads: BTreeMap<usize, usize>,
    /// The rows in memory, by the index of each row's first step.
    in_memory: BTreeMap<usize, OpenRow>,
    /// The finished rows that have not yet been [removed from memory](Run::forget_closed_rows).
    closed: Vec<usize>,
    /// The step definitions for the rows that are in memory, by step index. Rebuilds have no entry.
    pub(super) planned: BTreeMap<usize, CompactStep>,
    /// Maps execution ids to step indices, for the rows that are in memory. Rebuilds are included.
    pub(super) executions: BTreeMap<ExecutionId, usize>,
    /// How many rows are in progress, by the pool of their `for_each` step. INVARIANT: no count is 0.
    pub(crate) open_in: BTreeMap<PoolName, usize>,
    /// The total size of the JSON of all rows that are in progress.
    pub(crate) open_bytes: usize,
    /// Whether the rows of some step choose their images.
    pub(crate) name_images: bool,
}

/// A step with `for_each`, together with the later steps that start from its files and so also run once per row.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct RowSet {
    pub(crate) for_each: ForEach,
    /// The indices of the steps in ascending order, so the step with `for_each` is first.
    pub(crate) members: Vec<usize>,
    /// The parts of a row that the templates of these steps can read.
    pub(crate) used_paths: BTreeSet<Vec<String>>,
    pub(crate) checkpoint: Checkpoint,
    pub(crate) open: u64,
    /// The user's last retry reruns the rows that had one of these verdicts.
    pub(crate) retried: Vec<Verdict>,
    /// Whether the last retry has asked for the failed rows, so that their cached failures are not reused.
    pub(crate) retries_failures: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct OpenRow {
    pub(crate) id: RowId,
    pub(crate) row: Row,
    /// The file that holds the whole row. Set only for a large row, of which `row` holds just a part.
    pub(crate) file: Option<OutputFiles>,
    /// How many earlier rows have exactly the same data.
    equal_before: u32,
    /// Where the row's line begins, and where the next line begins.
    pub(crate) offset: u64,
    pub(crate) end: u64,
    pub(crate) fields: BTreeMap<String, Value>,
    /// Represents the row in cache keys. Covers the row's content and repeat number, but not its position.
    pub(crate) hash: BlobHash,
    /// The result before the user's retry, for each of the row's steps.
    pub(crate) earlier: Vec<Option<Earlier>>,
    /// How often the row has been restarted because its files were lost.
    pub(crate) restarts: u32,
    /// What each of the row's steps had done before those restarts.
    before_restart: Vec<BeforeRestart>,
    /// The steps that have their results from before the user's retry, each with the last line that it has printed.
    pub(crate) kept: BTreeMap<usize, Option<String>>,
    /// The pinning state of the image that this row chooses. `None` unless the row has its own image and that image
    /// must be pinned.
    pub(super) image: Option<RunImage>,
    pub(crate) is_closed: bool,
}

impl Rows {
    pub(super) fn of(pipeline: &Pipeline, graph: &Graph) -> Self {
        let mut rows = Self::default();
        for (index, step) in pipeline.steps.iter().enumerate() {
            let inherited = graph.parent[index].and_then(|parent| rows.head_of(parent));
            let Some(head) = inherited.or(step.for_each.is_some().then_some(index)) else { continue };
            let set = rows.sets.entry(head).or_insert_with(|| RowSet {
                for_each: *step.for_each.clone().expect("a head comes first, and has its rows"),
                members: Vec::new(),
                used_paths: BTreeSet::new(),
                checkpoint: Checkpoint::default(),
                open: 0,
                retried: Vec::new(),
                retries_failures: false,
            });
            set.members.push(index);
            set.used_paths.extend(step.deferred.iter().flat_map(|deferred| deferred.row_paths()));
            set.checkpoint.counts.push(RowCounts::default());
            rows.heads.insert(index, head);
        }
        rows.name_images = rows.sets.values().any(|set| !set.for_each.image_fields.is_empty());
        rows
    }

    /// A copy without the rows that are in memory.
    pub(super) fn without_rows(&self) -> Self {
        Self { sets: self.sets.clone(), heads: self.heads.clone(), name_images: self.name_images, ..Self::default() }
    }

    /// The first step of each row in progress.
    pub(super) fn first_steps(&self) -> impl Iterator<Item = usize> {
        self.in_memory.iter().filter(|(_, row)| !row.is_closed).map(|(first, _)| *first)
    }

    pub(super) fn images_mut(&mut self) -> impl Iterator<Item = &mut RunImage> {
        self.in_memory.values_mut().filter_map(|row| row.image.as_mut())
    }

    /// Returns the `for_each` step that supplies the rows of `member`. `None` if `member` does not run once per row.
    pub(crate) fn head_of(&self, member: usize) -> Option<usize> {
        self.heads.get(&member).copied()
    }

    /// The [`RowSet`] that a step belongs to. The step can be a pipeline step with rows, or its instance for one row.
    pub(crate) fn set_of(&self, step: usize) -> Option<&RowSet> {
        Some(&self.sets[&self.head_of(if is_of_row(step) { member_of(step) } else { step })?])
    }

    /// The index that identifies a step's row, which is the index of the row's first step.
    pub(crate) fn row_index(&self, step: usize) -> usize {
        in_same_row(step, self.heads[&member_of(step)])
    }

    /// The row of a step; `None` for a step that belongs to no row.
    pub(crate) fn row_of(&self, step: usize) -> Option<&OpenRow> {
        is_of_row(step).then(|| &self.in_memory[&self.row_index(step)])
    }

    /// What a step had done before its row was restarted. All other steps have the default.
    pub(crate) fn before_restart(&self, step: usize) -> BeforeRestart {
        let row = self.row_of(step).and_then(|row| Some((row, self.set_of(step)?)));
        row.map_or_default(|(row, set)| row.before_restart[set.place(member_of(step))])
    }

    pub(super) fn row_mut(&mut self, step: usize) -> &mut OpenRow {
        let row = self.row_index(step);
        self.in_memory.get_mut(&row).expect("a row is in memory while its steps are")
    }

    /// The number of rows in progress, summed over all of the run's steps.
    pub(crate) fn open(&self) -> usize {
        self.in_memory.len() - self.closed.len()
    }
}

impl RowSet {
    /// The number of rows multiplied by the number of repeats. `None` until the data set has been read.
    pub(crate) fn total(&self) -> Option<u64> {
        Some(self.for_each.data.as_ref()?.count.saturating_mul(self.for_each.repeat.into()))
    }

    /// A lower bound on the number of rows that have not been started yet.
    pub(crate) fn unopened(&self) -> u64 {
        let cursor = &self.checkpoint.cursor;
        self.total().unwrap_or(0).saturating_sub(cursor.begun) + cursor.retries_left
    }

    /// Whether there are no more rows to start.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.total().is_some() && self.unopened() == 0 && self.checkpoint.cursor.retried.is_none()
    }

    /// A step's position in `members`.
    pub(crate) fn place(&self, member: usize) -> usize {
        self.members.binary_search(&member).expect("a set is asked for its own members")
    }
}

impl JournalState {
    /// The [`RowSet`] of a step with `for_each`. Fails unless the step is ready to run its rows.
    fn ready_set(&mut self, run: RunId, head: ExecutionId) -> Result<&mut RowSet, &'static str> {
        let (run, head) = self.of(run, head)?;
        let step = &run.steps[head];
        ensure(matches!(step.stage, Stage::Waiting { .. }) && step.evaluated.is_some(), "the step is not ready")?;
        run.rows.sets.get_mut(&head).ok_or("the step has no rows")
    }

    pub(super) fn rows_prepared(&mut self, run: RunId, head: ExecutionId, data: &RowData) -> Checked {
        let set = self.ready_set(run, head)?;
        ensure(set.for_each.data.is_none(), "its rows are known")?;
        set.for_each.data = Some(data.clone());
        Ok(())
    }

    pub(super) fn rows_reopened(&mut self, run: RunId, head: ExecutionId) -> Checked {
        let cursor = &mut self.ready_set(run, head)?.checkpoint.cursor;
        cursor.retried = None;
        cursor.retries_left = 0;
        Ok(())
    }

    pub(super) fn row_opened(&mut self, id: RunId, head: ExecutionId, opened: &OpenedRow, at: Millis) -> Checked {
        let set = self.ready_set(id, head)?;
        ensure(set.for_each.data.is_some(), "its rows are not known")?;
        ensure(set.members.len() == opened.steps.len(), "a row has one step for each member")?;
        let members = set.members.clone();
        let (run, head) = self.of(id, head)?;
        let first = of_opening(opened.cursor.opened, head);
        let is_new = |step: &RowStep| run.find(&step.execution).is_none();
        ensure(
            !run.rows.in_memory.contains_key(&first) && opened.steps.iter().all(is_new),
            "the row was opened before",
        )?;
        for (&member, RowStep { name, execution, before_restart, .. }) in members.iter().zip(&opened.steps) {
            let index = in_same_row(first, member);
            let waits = |before: &&usize| run.graph.dependents[**before].contains(&member);
            let blockers = members.iter().filter(waits).map(|_| 1).sum();
            let charged = Charged { lost: before_restart.lost_workers, ..Charged::default() };
            let step =
                Step { ready_at: at, charged, ..Step::new(*execution, blockers, run.graph.children[member], None) };
            run.steps.of_rows.insert(index, step);
            run.rows.planned.insert(index, run.pipeline.steps[member].named(name.clone()));
            run.rows.executions.insert(*execution, index);
        }
        if let Some(parent) = run.graph.parent[head] {
            run.steps[parent].children += 1;
            run.steps[parent].files_needed_by += 1;
        }
        run.rows.in_memory.insert(first, OpenRow::new(opened, &run.rows.sets[&head].for_each));
        *run.rows.open_in.entry(run.pipeline.steps[head].spec.pool.clone()).or_default() += 1;
        run.rows.open_bytes += opened.row.json.len();
        let set = run.rows.sets.get_mut(&head).expect("it was found above");
        set.open += 1;
        set.checkpoint.cursor = opened.cursor;
        set.checkpoint.began_at.get_or_insert(at);
        Ok(())
    }

    /// Marks a row as finished, and stores the updated summary of finished rows. On replay the row can be unknown,
    /// because its other entries were deleted from the journal.
    pub(super) fn row_closed(
        &mut self,
        run: RunId,
        head: ExecutionId,
        row: ExecutionId,
        checkpoint: &Checkpoint,
    ) -> Checked {
        ensure(self.ready_set(run, head)?.members.len() == checkpoint.counts.len(), "each member has its counts")?;
        let (run, head) = self.of(run, head)?;
        let known = run.find(&row);
        if let Some(index) = known {
            ensure(run.rows.in_memory.contains_key(&index) && run.may_close(index), "the row is not done")?;
            let row = run.rows.in_memory.get_mut(&index).expect("it was found above");
            row.is_closed = true;
            run.rows.open_bytes -= row.row.json.len();
            run.rows.closed.push(index);
            run.rows.open_in.entry(run.pipeline.steps[head].spec.pool.clone()).and_modify(|open| *open -= 1);
            run.rows.open_in.retain(|_, open| *open > 0);
        }
        let set = run.rows.sets.get_mut(&head).expect("it was found above");
        set.open -= u64::from(known.is_some());
        set.checkpoint = checkpoint.clone();
        Ok(())
    }
}

impl Run {
    /// All steps that belong to the same row as `step`, including `step`.
    pub(crate) fn steps_of_row(&self, step: usize) -> impl Iterator<Item = usize> {
        let members = self.rows.set_of(step).into_iter().flat_map(|set| &set.members);
        members.map(move |member| in_same_row(step, *member))
    }

    /// Whether a step's row can be closed: it is still open, all its steps are settled, and all its logs are closed.
    pub(crate) fn may_close(&self, step: usize) -> bool {
        let is_done = |step: usize| {
            let step = &self.steps[step];
            step.stage == Stage::Settled && step.attempts.iter().all(|it| !it.has_log() || it.log.is_some())
        };
        self.rows.row_of(step).is_some_and(|row| !row.is_closed)
            && self.steps_of_row(step).flat_map(|step| self.with_rebuilds(step)).all(is_done)
    }

    /// Removes the closed rows from memory. Returns the indices that their steps had.
    pub(crate) fn forget_closed_rows(&mut self) -> Vec<usize> {
        let mut forgotten = Vec::new();
        for row in std::mem::take(&mut self.rows.closed) {
            forgotten.extend(self.steps_of_row(row).flat_map(|step| self.with_rebuilds(step)));
            self.rows.in_memory.remove(&row);
        }
        for index in &forgotten {
            let step = self.steps.of_rows.remove(index).expect("a row is forgotten once");
            self.rows.executions.remove(&step.execution);
            self.rows.planned.remove(index);
        }
        forgotten
    }
}

impl OpenRow {
    pub(crate) fn stored(&self) -> StoredRow {
        let Self { id, row, file, equal_before, offset, end, .. } = self;
        let Row { key, json, .. } = row.clone();
        StoredRow {
            number: id.number,
            key,
            json,
            file: file.clone(),
            equal_before: *equal_before,
            offset: *offset,
            end: *end,
        }
    }

    fn new(opened: &OpenedRow, for_each: &ForEach) -> Self {
        let OpenedRow { row, repeat, steps, cursor: _, restarts, kept: _ } = opened;
        let content = row.file.as_ref().map_or(&*row.json, |file| file.blob.as_str());
        Self {
            id: opened.id(),
            row: Row { key: row.key.clone(), repeat: *repeat, json: row.json.clone(), from_snapshot: false },
            file: row.file.clone(),
            equal_before: row.equal_before,
            offset: row.offset,
            end: row.end,
            fields: short_fields(&row.json),
            // If the rows are samples of tasks, include the row's key in the hash. Two identical samples then run
            // separately instead of sharing a cached result, just as repeats do.
            hash: if for_each.layout.samples {
                hash_of(&(content, repeat, &row.key))
            } else if row.equal_before > 0 {
                // A prompt that is repeated in the data set gets a draw of its own each time.
                hash_of(&(content, repeat, row.equal_before))
            } else {
                hash_of(&(content, repeat))
            },
            earlier: steps.iter().map(|step| step.earlier).collect(),
            restarts: *restarts,
            before_restart: steps.iter().map(|step| step.before_restart).collect(),
            kept: BTreeMap::new(),
            image: None,
            is_closed: false,
        }
    }
}
