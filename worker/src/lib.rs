//! The worker: one process beside one container Engine. It claims jobs and runs them.
//!
//! The way of a step, one file per verb in [`step`]:
//!
//! 1. [`claim`](step::claim) takes a job from the broker and records it (P4, P5);
//! 2. [`prepare`](step::prepare) creates the container from an image or a snapshot, or takes the parent's, and adds the
//!    sources;
//! 3. [`exec`](step::exec) runs the command;
//! 4. [`snapshot`](step::snapshot) commits the container if the files need it, by the rule in [`keep`];
//! 5. [`finish`](step::finish) reports the result (P9, P11) and [parks](step::park) or removes the container.
//!
//! [`step::run`] shows these on one screen. Meanwhile [`output`] writes the command's output to the disk and sends it.
//!
//! The modules form layers. Each uses only those below it:
//!
//! | module | what it does |
//! |---|---|
//! | [`process`] | starts and stops the worker, adopts, sweeps, obeys control messages |
//! | `debug` | opens a shell among the files of a past step |
//! | [`step`], `transfer` | run one attempt; move snapshots between hosts |
//! | [`output`], [`report`] | send output, events and heartbeats |
//! | [`state`] | what all tasks share: attempts, leases, parked containers |
//! | [`disk`] | what survives a crash |
//! | [`call_limits`], [`metrics`], [`blobs`] | limits for Engine calls, figures, sources |
//! | `remote` | clients of the blob store and of registries |
//! | [`engine`] | Docker, or a fake |
//! | [`config`], `costs`, [`error`], `files`, [`keep`], `locks`, `scratch` | plain data and rules, small tools |

pub mod blobs;
pub mod config;
mod costs;
mod debug;
pub mod disk;
pub mod error;
mod files;
pub mod keep;
pub mod metrics;
pub mod output;
pub mod process;
mod remote;
pub mod report;
pub mod state;
pub mod step;
mod transfer;

pub use config::{BlobSource, Config, Relay};
pub use error::WorkerError;
pub use metrics::{BUCKETS, METRICS};
pub use process::worker::Worker;
pub use remote::registry::check_registry;
