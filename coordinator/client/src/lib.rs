//! A client for the coordinator's API, over HTTP or within this process. It depends on the wire types, not on the
//! server.
//!
//! [`Client`] has a method for each request and sends it through a [`Transport`]; [`ClientError`] says why one failed.
//! A run's [`events`] and its [`logs`] are [streams](stream) that resume where they broke off. [`feed`] merges the two
//! for whoever follows a run.

mod api;
mod calls;
mod debug;
mod error;
pub mod events;
pub mod feed;
pub mod logs;
mod repositories;
mod results;
pub mod sandboxes;
pub mod stream;
mod transport;
mod webhooks;

pub use api::{Client, LogQuery};
pub use error::ClientError;
pub use transport::{Transport, TransportError};
