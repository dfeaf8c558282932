//! From a push to its runs and statuses, on a fleet in memory and the fake Git host. The rules that need no run are
//! tested in `src/tests` and `src/rules/tests`.

#![allow(clippy::unwrap_used, reason = "in a test a panic is the message")]

mod checks;
mod deployments;
mod isolation;
mod messages;
mod paths;
mod runs;
mod tasks;
mod verdicts;
mod world;
