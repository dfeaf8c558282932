//! Decides which runs to start and which commit statuses to report after a change in a repository. These functions are
//! pure. Their callers query git, the Git host and the store, pass the answers in, and save the result.
//!
//! | module | decides |
//! |---|---|
//! | [`refs`] | whether a branch or a tag has moved, was deleted, or is only missing |
//! | [`pulls`] | whether a pull request is trusted, and which pull request a merge queue tests |
//! | [`event`] | which files an event starts, and the statuses of those that get no run |
//! | [`evidence`] | what an earlier run proves about its steps |
//! | [`claims`] | which status a commit shows when several runs have tested it |
//! | [`schedule`] | whether a schedule is due |

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub(crate) mod claims;
pub(crate) mod event;
pub(crate) mod evidence;
pub(crate) mod pulls;
pub(crate) mod refs;
pub(crate) mod schedule;
#[cfg(test)]
mod tests;
