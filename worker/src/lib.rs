//! The worker: one process beside one container Engine. It claims jobs and runs them.
//!
//! A step goes through these phases, each with its own file in [`step`]:
//!
//! 1. [`claim`](step::claim) takes a job from the broker and records it (P4, P5);
//! 2. [`prepare`](step::prepare) acquires a [`workspace`] and adds the sources;
//! 3. [`exec`](step::exec) runs the command;
//! 4. [`snapshot`](step::snapshot) commits the container if the files need it, by the rules in [`policy`];
//! 5. [`finish`](step::finish) reports the result (P9, P11) and releases the workspace.
//!
//! [`step::run`] shows all phases on one screen. Meanwhile [`output`] writes the command's output to the disk and sends
//! it.
//!
//! The modules form layers. Each uses only those below it:
//!
//! | module | what it does |
//! |---|---|
//! | [`process`] | starts and stops the worker, adopts, sweeps, obeys control messages |
//! | `debug`, `link` | open a shell among the files of a past step; carry the calls to sandboxes |
//! | [`step`], `transfer` | run one attempt; move snapshots between hosts |
//! | [`workspace`] | owns containers: acquires, commits, parks, resets and removes them |
//! | [`output`], [`report`] | send output, events and heartbeats |
//! | [`state`] | what all tasks share: attempts, leases, the pool of waiting containers |
//! | [`disk`] | what survives a crash |
//! | [`metrics`], [`blobs`], `datasets` | figures, sources, shared data sets |
//! | `remote`, [`egress`] | clients of the blob store and of registries; the proxy of steps |
//! | [`config`], [`policy`], `limits`, `chain`, `costs`, [`error`], `files`, [`reports`] | plain data and rules |
//!
//! Below them is the crate [`longshore_engine`]. This crate does not know Docker.

pub mod blobs;
mod chain;
pub mod config;
mod costs;
mod datasets;
mod debug;
pub mod disk;
pub mod egress;
pub mod error;
mod files;
mod limits;
mod link;
pub mod metrics;
pub mod output;
mod policy;
pub mod process;
mod remote;
pub mod report;
pub mod reports;
pub mod state;
pub mod step;
mod transfer;
mod workspace;

pub use config::{BlobSource, Config, Dial, Relay, SnapshotMode};
pub use error::WorkerError;
pub use limits::{HostLimits, Limits};
pub use metrics::{BUCKETS, METRICS};
pub use process::worker::Worker;
pub use remote::registry::check_registry;
