//! Lays out a large matrix: its last axis makes the columns, the others the rows.

use indexmap::{IndexMap, IndexSet};
use longshore_core::view::StepView;
use longshore_protocol::StepName;
use serde::Serialize;

use super::status::Status;

/// More columns have no room for their names. The cells are then only set side by side.
const COLUMNS_MAX: usize = 40;

#[derive(Serialize)]
pub(super) struct Grid<'a> {
    name: &'a str,
    instances: usize,
    /// Empty: there is one row, without names.
    columns: Vec<&'a str>,
    rows: Vec<(&'a str, Vec<Option<Cell<'a>>>)>,
}

#[derive(Clone, Serialize)]
struct Cell<'a> {
    step: &'a StepName,
    status: Status,
}

impl<'a> Grid<'a> {
    pub(super) fn of(name: &'a str, steps: &[&'a StepView]) -> Self {
        let cell = |step: &&'a StepView| Some(Cell { step: &step.step, status: Status::of_step(step) });
        let places: Vec<_> = steps.iter().map(|step| place(&step.step)).collect::<Option<_>>().unwrap_or_default();
        let columns: IndexSet<&str> = places.iter().map(|(_, column)| *column).collect();
        if !(1..=COLUMNS_MAX).contains(&columns.len()) {
            return Self {
                name,
                instances: steps.len(),
                columns: Vec::new(),
                rows: vec![("", steps.iter().map(cell).collect())],
            };
        }
        let mut rows: IndexMap<&str, Vec<Option<Cell<'a>>>> = IndexMap::new();
        for (step, (row, column)) in steps.iter().zip(places) {
            let column = columns.get_index_of(column).expect("made of these places");
            rows.entry(row).or_insert_with(|| vec![None; columns.len()])[column] = cell(step);
        }
        Self { name, instances: steps.len(), columns: columns.into_iter().collect(), rows: rows.into_iter().collect() }
    }
}

/// `test[cc=gcc,os=linux,opt=2]` is in row `cc=gcc,os=linux` and column `opt=2`.
fn place(step: &StepName) -> Option<(&str, &str)> {
    step.as_str().split_once('[')?.1.strip_suffix(']')?.rsplit_once(',')
}
