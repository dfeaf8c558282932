//! The worker process and its background tasks: [`worker`] starts and stops the process. [`adopt`] takes over the
//! previous process's attempts, and [`sweep`] removes leftover containers. [`control`] obeys the coordinator. [`probe`]
//! watches the Engine, [`snapshot_watch`] its snapshots, [`disk_watch`] its disk, and [`host_cache_watch`] its caches
//! and built images. [`token_watch`] checks the worker's token, and [`http`] serves metrics and health checks.

pub mod adopt;
pub mod control;
pub mod dataset_scans;
mod disk_watch;
pub mod host_cache_watch;
pub mod http;
pub mod probe;
pub mod snapshot_watch;
pub mod sweep;
pub mod token_watch;
pub mod worker;
