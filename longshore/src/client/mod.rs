//! Talks to a coordinator: over HTTP, or to its router in this process.
//!
//! [`Client`] has a method for each request and sends it through a [`Transport`]; [`ClientError`] says why one failed.
//! A run's [`events`] and its [`logs`] are [streams](stream) that resume where they broke off. [`feed`] merges the two
//! for whoever follows a run.

mod api;
mod debug;
mod error;
pub(crate) mod events;
pub(crate) mod feed;
pub(crate) mod logs;
mod repositories;
mod results;
pub(crate) mod sandboxes;
pub(crate) mod stream;
mod transport;

pub(crate) use api::{Client, LogQuery};
pub(crate) use error::ClientError;
pub(crate) use transport::Transport;
