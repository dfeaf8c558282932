//! Turns the events of [repositories](longshore_repositories) into runs, and the outcomes of runs into commit statuses
//! (P35). Only the leader does this. Each repository has its own watcher and reporter, so no repository delays another.
//! The code calls an event a *trigger*, and a Git host a *forge*.
//!
//! ```text
//!  forge ─▶ API: verify ─▶ deliveries ─┐
//!                        the next poll ┴▶ watcher: git, forge ─▶ triggers ─▶ watcher: plan ─▶ runs
//!                                       a schedule, a person ────┘                  │          │
//!  forge ◀──────────── reporter ◀──────────────── outbox ◀── a broken file ─────────┴─ writer ─┘
//! ```
//!
//! Each arrow into a queue is one transaction, which also deletes the item from the previous queue.
//!
//! | module | what it does |
//! |---|---|
//! | [`tasks`] | starts and stops the watcher and the reporter of each repository |
//! | [`upstream`] | is the interface to git and the Git host |
//! | [`rules`] | makes the decisions, without I/O; the other modules gather the facts and save the results |
//! | [`watcher`] | alternates between finding events and starting their runs |
//! | [`polling`] | decides when to poll the repository next |
//! | [`refs`], [`pulls`] | create a trigger for each branch, tag and pull request that has moved |
//! | [`overview`] | reads the default branch's files, and creates a trigger for each schedule that is due |
//! | [`start`], [`files`], [`plan`] | find a trigger's files, plan them, and submit their runs |
//! | [`baselines`] | finds the earlier runs that let `paths` skip a step |
//! | [`reporter`], [`claims`] | empty the outbox, and combine the statuses of refs at one commit |
//! | [`problem`] | records temporary failures, and decides when to retry |

mod baselines;
mod claims;
mod files;
mod overview;
mod plan;
mod polling;
mod problem;
mod pulls;
mod refs;
mod reporter;
mod rules;
mod start;
mod tasks;
#[cfg(test)]
mod tests;
pub mod upstream;
mod watcher;

pub use self::tasks::run;
