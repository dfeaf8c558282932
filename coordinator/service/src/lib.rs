//! The service layer: everything that a front end can ask of a coordinator, without HTTP.
//!
//! The API, the web UI, sandboxes and CI hold a [`Service`] and get a [`ServiceError`]. Reads go to the store, on the
//! leader or a standby. Writes go to the leader's driver, and return once they are saved.
//!
//! [`service`] defines the handle, and each other module adds the operations for one subject:
//!
//! * Access: [`caller`] says who is asking and what they may see. [`tokens`] manages API tokens, `passes` authenticates
//!   workers, `repositories` looks up the repository of a run, and [`audit`] records who did what.
//! * Starting runs: [`blobs`] receives uploads, [`policy`] checks pipelines, and [`submit`] accepts them.
//! * Existing runs: [`runs`] finds, cancels, retries and approves them. [`results`] reads their data rows, [`reports`]
//!   reads their test reports, and [`debug`] starts debug sessions.
//! * Administration: `workers`, `queue`, [`secrets`], `id_tokens`, `webhooks` and `cleanup`.
//! * Shared helpers: `error`, [`paging`] and [`warnings`].

pub mod audit;
pub mod blobs;
pub mod caller;
mod cleanup;
pub mod debug;
mod error;
mod id_tokens;
pub mod paging;
mod passes;
pub mod policy;
mod queue;
pub mod reports;
mod repositories;
pub mod results;
pub mod runs;
pub mod secrets;
pub mod service;
pub mod submit;
pub mod tokens;
pub mod warnings;
mod webhooks;
mod workers;

pub use self::error::ServiceError;
pub use self::service::Service;
