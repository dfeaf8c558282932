//! The simulator: the real coordinator and the real workers, with a simulated broker, database, Docker Engine and
//! clock. One thread runs one schedule, and the seed decides everything that is random.
//!
//! 1. [`plan`]: a schedule as a value, with its runs, machines and faults, drawn from a seed by [`rng`].
//! 2. [`schedule`] runs one schedule: [`fleet`] has its machines and injects faults, [`user`] submits runs, and an
//!    [`agent`] uses sandboxes. In [`histories`], a repository starts the runs.
//! 3. [`broker`] and [`store`] are simulated; the Engine is the worker's own fake. [`world`] has what they share: noise
//!    and the trace.
//! 4. [`live_checks`] checks each message and each transaction when it happens, [`checker`] the result at the end.
//!    [`panics`] are violations too.
//! 5. [`runner`] runs thousands of schedules. [`shrink`] shortens one that fails.
//! 6. [`scale`] measures a fleet of thousands of workers.
//!
//! `docs/internals/decisions/simulator.md` explains why it is built like this.

#![allow(missing_docs, unreachable_pub, reason = "only tests use this crate")]

pub mod agent;
pub mod broker;
pub mod checker;
pub mod fleet;
pub mod histories;
pub mod live_checks;
pub mod panics;
pub mod plan;
pub mod rng;
pub mod runner;
pub mod scale;
pub mod schedule;
pub mod shrink;
pub mod store;
pub mod user;
pub mod world;
