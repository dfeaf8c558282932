//! What all tasks of a worker share. [`context`] holds it together; the other modules are its parts, and none of them
//! knows how a step runs.

pub mod admission;
pub mod attempts;
pub mod cleanup;
pub mod containers;
pub mod context;
pub(crate) mod fork;
pub mod gathering;
pub mod handle;
pub mod host_caches;
pub mod host_disk;
pub mod images;
pub mod lease;
pub mod losses;
pub mod once_per_run;
pub mod pool;
pub mod rate_limit;
pub mod reporter;
pub mod retry;
pub(crate) mod sandboxes;
pub mod secrets;
pub mod snapshots;
mod staging;
pub mod stop;
pub mod unsettled;
