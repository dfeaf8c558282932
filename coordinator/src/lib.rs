//! The coordinator: takes pipelines, dispatches jobs to workers, and settles steps.
//!
//! The way of a step:
//!
//! 1. [`api`] takes a run over HTTP, and [`pipeline`] defines what a pipeline is;
//! 2. [`core`] decides what to dispatch, retry and settle. It is pure: inputs in, journal entries and effects out;
//! 3. [`driver`] is the one writer: a batch of inputs → core → one transaction → effects → acks;
//! 4. [`store`] keeps the journal, the read tables, the outbox and the epoch (P3, P21); [`logs`] every output line
//!    (P14); [`blobs`] source directories, outputs and layers; [`secrets`] seals secrets for the store;
//!    [`retention`] deletes what is old.
//!
//! [`coordinator`] is the process that runs the API and the driver. [`why`] explains from the journal why a step is in
//! its state, and [`replay`] checks the read tables against the journal.
//!
//! Modules form layers, from `coordinator` down to `pipeline`: lower ones do not import higher ones. Time is a value
//! that only [`driver`] and [`api`] read from a clock.

#![allow(rustdoc::private_intra_doc_links, reason = "this page is the map for readers of the source")]

pub mod api;
pub mod blobs;
mod config;
mod coordinator;
pub mod core;
mod driver;
mod error;
pub mod logs;
pub mod metrics;
mod past;
pub mod pipeline;
pub mod replay;
pub mod retention;
mod secrets;
mod shared_dir;
pub mod store;
pub mod why;

pub use api::Tokens;
pub use config::{BLOB_BYTES_MAX, Config, StateLocation};
pub use coordinator::Coordinator;
pub use error::CoordinatorError;
pub use past::{PastRun, past, reader};
pub use secrets::{SecretSource, SecretsKey};
