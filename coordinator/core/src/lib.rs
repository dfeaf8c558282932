//! The pure core: decides what to dispatch, retry, cancel, skip and settle.
//!
//! It does no I/O, reads no clock and draws no random number. [`Core::apply`] takes one [`Input`](journal::Input) and
//! returns a [`Decision`]: journal entries to save, and effects to publish. Every decision is an entry, so that the
//! journal alone restores the state, and replay decides nothing.
//!
//! The folders are layers: no folder imports from a folder that comes later in this table.
//!
//! | folder | holds |
//! |---|---|
//! | `journal` | plain data: inputs, entries, effects |
//! | `state` | the state built from the journal; `apply` changes it by one entry, or rejects the entry |
//! | `fleet` | what heartbeats report and the journal does not hold: silence, free slots, open queues and logs |
//! | `schedule` | which ready step goes next: lanes, fair shares, slots, concurrency groups |
//! | `decide` | [`Core`]: an input becomes entries, and these lead to more until nothing is left to decide |
//! | `view` | what people are shown |
//! | `why` | explains from the journal why a step is in its state |
//!
//! The work for an input is proportional to what the input changes. Only a new leader scans the whole state.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)] // pure: see clippy.toml

mod config;
mod decide;
mod fleet;
pub mod journal;
pub mod lineage;
mod lost_workers;
mod schedule;
mod state;
pub mod view;
pub mod why;

pub use config::CoreConfig;
pub use decide::{Core, Decision, Fenced, NotRetried, OutputCheck, WorkerAccess};
pub use lost_workers::LOST_WORKERS_KEPT;
pub use schedule::WEIGHT_MAX;
pub use state::{Illegal, JournalState};
