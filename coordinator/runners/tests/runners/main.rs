//! Runners on a fleet in memory, for a fake Git host. The tests play the runner programs and the scripts. The rules
//! that need no fleet are tested beside their code, and `tests/runners` runs the real programs.

#![allow(clippy::unwrap_used)] // a panic is how a test fails

mod actions;
mod cache;
mod callers;
mod dispatch;
mod follow;
mod program;
mod rate_limits;
mod scopes;
mod warm;
mod world;
