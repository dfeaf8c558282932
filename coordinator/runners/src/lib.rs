//! Runs the queued jobs of GitHub Actions and Gitea Actions, each in a new sandbox with the Git host's own runner
//! program (`docs/internals/decisions/runners.md`). Only the leader does this.
//!
//! ```text
//!  Git host ── queued jobs ─▶ dispatcher ── one for each job ─▶ runner: layers ─▶ sandbox ─▶ register ─▶ program
//!     ▲                                                                   ▲                                │
//!     └──────────── which job did it take, and did that pass? ────────────┴── renew the warm layer ◀───────┘
//! ```
//!
//! | module | what it does |
//! |---|---|
//! | `tasks` | gives each repository a dispatcher, and takes over the previous leader's runners |
//! | `dispatcher`, `report` | keep one runner ready for each queued job; say why jobs wait |
//! | `listing`, `open_runs` | learn which jobs there are, within GitHub's rate limits |
//! | `unclaimed` | stops starting runners for a job that the Git host gives to none |
//! | `callers` | finds the label of a job on Gitea that calls a reusable workflow |
//! | `start`, `follow` | start a runner; wait for its job, and clean up after it |
//! | `layers`, `program`, `warm` | store snapshots; put the runner program and the warm directories into them |
//! | `cache` | serves `actions/cache` to a job on Gitea |
//! | `profile`, `command` | turn a label into a sandbox, and into the command of its runner |
//! | `runner`, `fleet`, `error` | define what the other modules share |

mod cache;
mod callers;
mod command;
mod dispatcher;
mod error;
mod fleet;
mod follow;
mod layers;
mod listing;
mod open_runs;
#[cfg(test)]
mod open_runs_tests;
mod profile;
mod program;
mod report;
mod runner;
mod start;
#[cfg(test)]
mod stored_tests;
mod tasks;
mod unclaimed;
mod warm;

pub use self::tasks::run;
