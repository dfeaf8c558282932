//! The types that the coordinator's HTTP API accepts and returns, shared by the server, the client and the tests.
//!
//! This crate does no I/O. Published versions depend on its JSON, so a field may be added but not renamed or removed.

pub mod audit;
pub mod format;
pub mod id_tokens;
pub mod logs;
pub mod outputs;
pub mod problem;
pub mod reports;
pub mod repositories;
pub mod results;
pub mod retention;
pub mod run_name;
pub mod runs;
pub mod sandboxes;
pub mod secrets;
pub mod tokens;
pub mod transport;
pub mod webhooks;
pub mod workers;
