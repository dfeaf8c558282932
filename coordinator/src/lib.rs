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

mod config;
mod coordinator;
mod error;
mod past;
mod shared_dir;

pub use self::config::{BLOB_BYTES_MAX, Config, StateLocation};
pub use self::coordinator::Coordinator;
pub use self::error::CoordinatorError;
pub use self::past::{PastRun, past, past_lineage, reader};
