//! Lays out results as a labelled two-dimensional grid. The axes are either the variables of a large matrix, or the
//! instances of a matrix and their data rows.

use std::collections::BTreeMap;

use indexmap::{IndexMap, IndexSet};
use longshore_core::view::{RateRange, RowView, StepView, Verdict};
use longshore_pipeline::RowId;
use longshore_protocol::StepName;
use longshore_service::results::Member;
use longshore_storage::store::StoreError;
use longshore_storage::store::results::{RowCursor, Rows};
use longshore_wire::format::rate_range;
use serde::Serialize;

use crate::status::{Class, Status};

/// The number of lines in a block. A longer grid is cut into blocks, which stand side by side.
const BLOCK_LINES: usize = 28;

/// The maximum number of lines in a grid: about two screens of blocks.
const LINES_MAX: usize = 12 * BLOCK_LINES;

/// With more columns than this, the column labels are rotated, and the shorter dimension is used for the columns.
const FLAT_COLUMNS_MAX: usize = 12;

/// The maximum number of results that are read for one grid.
const RESULTS_MAX: usize = 2000;

#[derive(Serialize)]
pub(crate) struct Grid {
    /// The column labels. A one-dimensional grid has a single empty label.
    columns: Vec<String>,
    has_turned_labels: bool,
    blocks: Vec<Vec<Line>>,
    /// Whether the grid was truncated, so that more lines exist than are shown.
    has_more: bool,
    /// In a grid of data rows, the number of the last row.
    last: u64,
}

type Line = (String, Vec<Option<Cell>>);

#[derive(Clone, Serialize)]
struct Cell {
    /// The step that this cell shows. If a data row ran several times, this is the repeat with the most important
    /// status, such as a failed one.
    step: StepName,
    status: Status,
    /// For a data row with repeats: how many repeats passed, and how many either passed or failed.
    share: Option<(usize, usize)>,
    /// The rates that the repeats without a score allow, if the cell has a share.
    possible_rate: Option<String>,
}

impl Grid {
    /// Lays out the instances of a matrix. The last variable is one dimension, and all other variables together are the
    /// second.
    pub(crate) fn of_matrix(steps: &[&StepView]) -> Self {
        let places =
            steps.iter().map(|step| label(&step.step)).map(|label| label.rsplit_once(',').unwrap_or((label, "")));
        let mut places: Vec<(&str, &str)> = places.collect();
        let (mut lines, mut columns): (IndexSet<&str>, IndexSet<&str>) = places.iter().copied().unzip();
        // Fall back to a one-dimensional layout if most cells would be empty. This happens when the variables' values
        // are correlated, as with `include`.
        if lines.len() * columns.len() > 4 * steps.len() {
            places = steps.iter().map(|step| (label(&step.step), "")).collect();
            (lines, columns) = places.iter().copied().unzip();
        }
        if columns.len() > FLAT_COLUMNS_MAX.max(lines.len()) {
            places = places.into_iter().map(|(line, column)| (column, line)).collect();
            columns = lines;
        }
        let mut cells: IndexMap<&str, Vec<Option<Cell>>> = IndexMap::new();
        for (step, (line, column)) in steps.iter().zip(places) {
            let column = columns.get_index_of(column).expect("made of these places");
            let cell =
                Cell { step: step.step.clone(), status: Status::of_step(step), share: None, possible_rate: None };
            cells.entry(line).or_insert_with(|| vec![None; columns.len()])[column] = Some(cell);
        }
        let has_more = cells.len() > LINES_MAX;
        let lines = cells.into_iter().take(LINES_MAX).map(|(line, cells)| (line.to_owned(), cells));
        Self::new(columns.into_iter().map(str::to_owned).collect(), &lines.collect::<Vec<_>>(), has_more, 0)
    }

    /// Builds a grid with a column for each step in `members`, and a line for each started data row after row number
    /// `after`. Returns `None` if the steps have different data, or if there is only one step and it has no repeats.
    pub(crate) async fn of_rows(members: &[Member], after: u64) -> Result<Option<Self>, StoreError> {
        let Some(first) = members.first().map(|first| &first.rows) else { return Ok(None) };
        let repeat = first.repeat as usize;
        let data = first.data.as_ref().map(|data| &data.lines);
        let is_alike =
            |it: &Member| it.rows.repeat == first.repeat && it.rows.data.as_ref().map(|it| &it.lines) == data;
        if !(2..=RESULTS_MAX).contains(&(members.len() * repeat)) || !members.iter().all(is_alike) {
            return Ok(None);
        }
        let wanted = LINES_MAX.min(RESULTS_MAX / (members.len() * repeat));
        let limit = u32::try_from(wanted * repeat + 1).unwrap_or(u32::MAX);
        let cursor = RowCursor::at_id(RowId { number: after, repeat: u32::MAX });
        let mut lines: BTreeMap<u64, Line> = BTreeMap::new();
        for (column, member) in members.iter().enumerate() {
            let rows = member.read(Rows::ByNumber(None), Some(&cursor), limit).await?;
            for repeats in rows.chunk_by(|one, next| one.id.number == next.id.number) {
                let new = || (repeats[0].key.clone(), vec![None; members.len()]);
                lines.entry(repeats[0].id.number).or_insert_with(new).1[column] = Cell::of_repeats(repeats, repeat > 1);
            }
        }
        let has_more = lines.len() > wanted;
        let last = lines.keys().take(wanted).next_back().copied();
        let columns =
            members.iter().map(|it| if members.len() > 1 { label(&it.step).to_owned() } else { String::new() });
        Ok(last.map(|last| {
            Self::new(columns.collect(), &lines.into_values().take(wanted).collect::<Vec<_>>(), has_more, last)
        }))
    }

    fn new(columns: Vec<String>, lines: &[Line], has_more: bool, last: u64) -> Self {
        let has_turned_labels = columns.len() > FLAT_COLUMNS_MAX || lines.len() > BLOCK_LINES;
        let blocks = if columns.len() == 1 {
            lines.len().div_ceil(BLOCK_LINES).max(4)
        } else {
            lines.len().div_ceil(BLOCK_LINES)
        };
        let blocks = lines.chunks(lines.len().div_ceil(blocks.max(1)).max(1)).map(<[Line]>::to_vec).collect();
        Self { columns, has_turned_labels, blocks, has_more, last }
    }
}

impl Cell {
    fn of_repeats(repeats: &[RowView], has_repeats: bool) -> Option<Self> {
        let (row, mut status) = repeats.iter().map(|row| (row, Status::of_row(row))).min_by_key(|(_, it)| it.class)?;
        let count = |verdict| repeats.iter().filter(|row| row.verdict == Some(verdict)).count();
        let passed = count(Verdict::Passed);
        let failed = count(Verdict::Failed);
        if passed > 0 && failed > 0 {
            status.class = Class::Mixed;
        }
        let share = (has_repeats && passed + failed > 0).then_some((passed, passed + failed));
        let missing = count(Verdict::Infra) + count(Verdict::Unscored);
        let possible_rate = rate_range(share.and(RateRange::of(passed as u64, failed as u64, missing as u64)));
        Some(Self { step: row.view.step.clone(), status, share, possible_rate })
    }
}

/// The matrix values in an instance's name, such as `cc=gcc,opt=2` for `test[cc=gcc,opt=2]`.
pub(crate) fn label(step: &StepName) -> &str {
    step.as_str().split_once('[').and_then(|(_, values)| values.strip_suffix(']')).unwrap_or(step.as_str())
}
