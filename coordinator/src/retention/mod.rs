//! Deletes old runs, and the snapshots and blobs that nothing refers to any more (P27).
//!
//! [`inventory`] reads what each run keeps, and [`plan`] decides what goes. [`collector`] does that for a fleet, and
//! deletes the [`queues`] of workers that never returned. `longshore run` uses the first two for its state directory.

mod collector;
mod inventory;
mod plan;
mod queues;

pub(crate) use collector::{CleanupError, Collector};
pub use inventory::{Engines, KeptRun, KeptSnapshot};
pub use plan::{Garbage, Retention};
