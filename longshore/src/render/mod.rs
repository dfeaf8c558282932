//! Renders output for people and for programs.
//!
//! [`progress`] prints a run as text while it happens, [`json`] prints it as one object per line. [`lines`] prints the
//! output of steps, [`steps`] prints the steps themselves. On a terminal [`live`] and [`partials`] redraw the changing
//! lines at the bottom. [`screen`] owns stdout and stderr, [`sanitize`] keeps a step's output from controlling the
//! terminal. For steps with rows, [`rows`] prints the counts, [`row_progress`] how they advance, [`summary`] what their
//! results add up to, and [`changes`] how those differ from another run's.

pub(crate) mod changes;
pub(crate) mod format;
pub(crate) mod json;
pub(crate) mod lines;
mod live;
mod partials;
pub(crate) mod progress;
pub(crate) mod reports;
mod row_progress;
pub(crate) mod rows;
pub(crate) mod sanitize;
pub(crate) mod screen;
mod step_output;
pub(crate) mod steps;
pub(crate) mod style;
pub(crate) mod summary;
pub(crate) mod table;
