//! The service layer: everything that a front end can ask of a coordinator, without HTTP.
//!
//! The API, the web UI, sandboxes and CI hold a [`Service`] and get a [`ServiceError`]. Reads go to the store, on the
//! leader or a standby. Writes go to the leader's driver, and return once they are saved.

mod audit;
pub mod blobs;
pub mod caller;
mod error;
pub mod paging;
mod passes;
pub mod policy;
pub mod reports;
mod repositories;
pub mod results;
pub mod runs;
mod secrets;
pub mod service;
pub mod submit;
pub mod tokens;
pub mod warnings;
mod workers;

pub use self::error::ServiceError;
pub use self::service::Service;
