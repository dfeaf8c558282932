//! Lists, exports, summarizes and compares the results of steps that run once for each data row.
//!
//! * [`records`] reads all of a step's results in order, and [`list`] reads one page of them in any order;
//! * [`export`] writes them as JSON lines, [`csv`] or [`junit`];
//! * [`summary`] adds them up, with the [`tally`] of each group and the formulas of [`statistics`];
//! * [`changes`] and [`difference`] compare two runs, if they are [`comparable`].
//!
//! Memory use is limited to one page of rows, plus two counters per task that has samples. Only an export, a summary
//! and [`check_comparable`] read all rows.

#![allow(rustdoc::private_intra_doc_links, reason = "this page is the map for readers of the source")]

mod changes;
mod comparable;
mod csv;
mod data;
mod difference;
mod error;
mod export;
mod junit;
mod list;
mod member;
mod records;
mod statistics;
mod summary;
mod tally;

pub use self::changes::{ChangeCursor, changes, changes_of_one_kind};
pub use self::comparable::check_comparable;
pub use self::difference::{Difference, difference};
pub use self::error::ResultsError;
pub use self::export::{Format, export};
pub use self::list::{Order, RowFilter, list};
pub use self::member::Member;
pub use self::records::Records;
pub use self::summary::{SummaryOptions, summarize};
