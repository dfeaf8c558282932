//! The coordinator: takes pipelines, dispatches jobs to workers, and settles steps.
//!
//! The way of a step:
//!
//! 1. [`api`] takes a run over HTTP, [`longshore_pipeline`] defines what a pipeline is, and [`sources`] packs its directories
//!    and its [`rows`];
//! 2. [`longshore_core`] decides what to dispatch, retry and settle. It is pure: inputs in, journal entries and effects out;
//! 3. [`driver`] is the one writer: a batch of inputs → core → one transaction → effects → acks;
//! 4. [`store`] keeps the journal, the read tables, the outbox and the epoch (P3, P21); [`logs`] every output line
//!    (P14); [`blobs`] source directories, outputs and layers; [`secrets`] seals secrets for the store;
//!    [`retention`] deletes what is old, and [`backup`] copies all of it. Without a fleet, several stores share a
//!    [`history`].
//!
//! [`coordinator`] is the process that runs the API, the [`page`] and the driver. [`accounts`] says who may do what,
//! and [`webhooks`] tell others what has settled. [`results`] exports and adds up those of rows, [`reports`] those of
//! tests, and [`output_files`] finds one file among outputs. [`sandboxes`] are runs that take calls, and [`e2b`] is the protocol of their clients.
//! [`triggers`] starts runs for the events of [`repositories`], with an [`upstream`]: [`git`] and their [`forges`].
//! [`replay`] checks the read tables against the journal.
//!
//! Modules form layers, from `coordinator` down to `store`: lower ones do not import higher ones. Time is a value
//! that the core never reads from a clock.

#![allow(rustdoc::private_intra_doc_links, reason = "this page is the map for readers of the source")]

pub mod accounts;
pub mod api;
pub mod backup;
pub mod blobs;
mod clock_jumps;
mod config;
mod coordinator;
mod driver;
mod e2b;
mod error;
mod forges;
pub mod format;
mod full_disk;
mod git;
pub mod history;
pub mod logs;
pub mod metrics;
mod output_files;
mod page;
mod past;
pub mod random;
pub mod replay;
pub mod reports;
pub mod repositories;
mod reserve;
pub mod results;
pub mod retention;
pub mod rows;
pub mod sandboxes;
mod secrets;
mod shared_dir;
pub mod sources;
pub mod store;
mod tls;
mod triggers;
pub mod upstream;
pub mod webhooks;

pub use accounts::Tokens;
pub use config::{BLOB_BYTES_MAX, Config, StateLocation};
pub use coordinator::Coordinator;
pub use error::CoordinatorError;
pub use past::{PastRun, past, past_lineage, reader};
pub use reserve::Reserve;
pub use secrets::{SecretSource, SecretsKey};
pub use tls::Certificate;
