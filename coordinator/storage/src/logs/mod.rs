//! Every line that a step writes (P12, P14): taken from the attempt's owner, without gaps per stream, stored as it was.
//!
//! The *open end* of a log is what is not sealed yet: rows in the store. Sealed lines are in chunks, which are files.
//!
//! * [`open_logs`] what the writer knows of each log that may still grow, and which output it takes;
//! * [`chunks`] seals the open end into chunks of about 1 MiB, so that any line of a million opens at once;
//! * [`reader`] reads by line number, from the end, or from where a client was;
//! * [`event`] and [`parts`] what readers get: line by line, or many packed lines at a time;
//! * [`text`] logs as people read them; [`scan`] searches one, and finds its groups and its [`cause`];
//! * [`plain`] a line as a terminal leaves it, and `overwritten` the lines that later ones were drawn over;
//! * [`excerpt`] the cause with the last lines.

pub mod cause;
pub mod chunks;
pub mod excerpt;
pub mod open_logs;
mod overwritten;
mod panics;
pub mod plain;
pub mod reader;
pub mod scan;
