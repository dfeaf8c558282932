//! Stores every line that a step writes, unchanged and without gaps in either stream (P12, P14). Output is accepted
//! only from the worker that owns the attempt.
//!
//! The *open end* of a log is what is not sealed yet: rows in the store. Sealed lines are in [`chunks`], which are
//! files unless they are small.
//!
//! * [`open_logs`] tracks the logs that may still grow, and decides which output the writer accepts.
//! * [`seal`] turns the open end into chunks of at most about 1 MiB, so that any line of a million opens at once.
//! * [`reader`] reads from a line number, from the end, or from a client's last position.
//! * [`scan`] searches a log and finds its groups. With `finder` and `panics` it also finds the [`cause`] of a failure.
//! * [`plain`] strips escape sequences, and `overwritten` finds the lines that later output was drawn over.
//! * [`excerpt`] combines the cause of a failure with the log's last lines.

pub mod cause;
pub mod chunks;
pub mod excerpt;
mod finder;
pub mod open_logs;
mod overwritten;
mod panics;
pub mod plain;
pub mod reader;
pub mod scan;
pub mod seal;
