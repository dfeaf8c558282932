//! Deletes old runs, and the snapshots and blobs that nothing refers to any more (P27).
//!
//! [`inventory`] reads each run's [`journal`] to find the data that must be [`kept`], and indexes the data in
//! [`references`]. [`plan`] decides what is deleted. [`own_runs`] deletes a run through the writer. [`collector`] runs
//! these steps for a fleet, and deletes the [`queues`] of workers that never returned. Local runs have a separate
//! [cleanup](SharedCleanup), which uses the same modules and also needs the Docker Engine.

mod collector;
mod inventory;
mod journal;
mod kept;
mod own_runs;
mod plan;
mod queues;
mod references;

pub use self::collector::{Collector, SharedCleanup};
pub use self::inventory::Inventory;
pub use self::kept::{KeptRun, Named};
pub use self::own_runs::{CleanupError, OwnRuns};
pub use self::plan::{Retention, add_blobs, add_recent_blobs, garbage_of};
pub use self::references::References;
