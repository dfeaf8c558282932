//! Stores the steps of a run, and looks them up by index.
//!
//! The steps of the pipeline, of computed matrices and of their rebuilds are *listed*, and count from 0. The steps of
//! rows come and go. Their index encodes their row and their pipeline step (the *member*). So an index is never used
//! twice, and a replay that skips closed rows gives the same indices:
//!
//! ```text
//!   bit 62   bits 24 to 61             bits 8 to 23   bits 0 to 7
//!   1        the n-th row to open      the member     the rebuild, or 0
//! ```
//!
//! With this layout, the rows that opened first are sorted first, and the rows of several `for_each` steps (such as one
//! per model) take turns.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut};

use super::Step;

const OF_ROW: usize = 1 << 62;
const OPENING_SHIFT: u32 = 24;
const MEMBER_SHIFT: u32 = 8;
const MEMBER_MASK: usize = 0xffff << MEMBER_SHIFT;
const REBUILD_MASK: usize = 0xff;

const _: () = assert!(longshore_pipeline::STEPS_MAX <= 0xffff);

/// Whether this index belongs to a data set row: either to one of the row's steps, or to a rebuild of such a step.
pub(crate) fn is_of_row(index: usize) -> bool {
    index & OF_ROW != 0
}

/// Computes the step index for the pipeline step `member` in the `n`-th data set row that was started.
pub(crate) fn of_opening(n: u64, member: usize) -> usize {
    let n = usize::try_from(n).expect("Longshore needs 64 bits");
    OF_ROW | n << OPENING_SHIFT | member << MEMBER_SHIFT
}

/// Extracts the pipeline step's index from the index of its instance for a data set row.
pub(crate) fn member_of(index: usize) -> usize {
    (index & MEMBER_MASK) >> MEMBER_SHIFT
}

/// The index of the instance of the pipeline step `member` in the same row as `index`.
pub(crate) fn in_same_row(index: usize, member: usize) -> usize {
    index & !(MEMBER_MASK | REBUILD_MASK) | member << MEMBER_SHIFT
}

/// The index of the n-th rebuild of a row's step. Only journals of 0.3.0 have these, because a row is now restarted.
pub(super) fn of_rebuild(index: usize, n: usize) -> Option<usize> {
    (n <= REBUILD_MASK).then_some(index | n)
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Steps {
    /// All steps that belong to no row. INVARIANT: the pipeline's steps come first, in their order. Instances of
    /// computed matrices and rebuilds (P20) follow in the order in which they were added.
    pub(crate) listed: Vec<Step>,
    pub(crate) of_rows: BTreeMap<usize, Step>,
}

impl Steps {
    pub(crate) fn get(&self, index: usize) -> Option<&Step> {
        if is_of_row(index) { self.of_rows.get(&index) } else { self.listed.get(index) }
    }

    /// All steps, with their indices.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (usize, &Step)> {
        self.listed.iter().enumerate().chain(self.of_rows.iter().map(|(index, step)| (*index, step)))
    }
}

impl Index<usize> for Steps {
    type Output = Step;

    #[inline]
    fn index(&self, index: usize) -> &Step {
        self.listed.get(index).unwrap_or_else(|| &self.of_rows[&index])
    }
}

impl IndexMut<usize> for Steps {
    #[inline]
    fn index_mut(&mut self, index: usize) -> &mut Step {
        self.listed
            .get_mut(index)
            .unwrap_or_else(|| self.of_rows.get_mut(&index).expect("an indexed step is in memory"))
    }
}
