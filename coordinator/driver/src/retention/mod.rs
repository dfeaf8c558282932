//! Deletes old runs, and the snapshots and blobs that nothing refers to any more (P27).
//!
//! [`journal`] finds what a run refers to. [`own_runs`] deletes runs through the writer.
//!
//! A fleet keeps an [index](longshore_storage::store::cleanup) of those references in its store, so that a cleanup costs
//! what it deletes. [`scan`] reads the runs that are not in the index, and [`record`] adds those that are done. The
//! [`collector`] then deletes what has reached its [`expiry`], [`release`]s the snapshots and blobs that only the deleted
//! runs needed, [`sweep`]s a part of the blob store for uploads that no run has used, and deletes the [`queues`] of
//! workers that never returned. [`in_use`] protects what open runs need.
//!
//! Local runs share no store, and have a separate [cleanup](SharedCleanup), which also needs the Docker Engine. Its
//! [`inventory`] reads every run that is [`kept`] into the temporary [`references`], and [`plan`] decides what is deleted.

mod collector;
mod expiry;
mod in_use;
mod inventory;
mod journal;
mod kept;
mod own_runs;
mod plan;
mod queues;
mod record;
mod references;
mod release;
mod scan;
mod sweep;

pub use self::collector::{Collector, SharedCleanup};
pub use self::inventory::Inventory;
pub use self::kept::{KeptRun, Named};
pub use self::own_runs::{CleanupError, OwnRuns};
pub use self::plan::{Retention, add_blobs, add_recent_blobs, garbage_of};
pub use self::references::References;
