//! What all HTTP front ends share. The routes themselves are in the crates `api`, `web` and `e2b`.
//!
//! * Connections: the [`server`] listens on a [`port`], optionally with [`tls`].
//! * Access: [`auth`] identifies the caller, `visitors` handles callers without a token, and [`origin`] protects
//!   against cross-site requests.
//! * Standbys: [`forward`] decides which requests go to the leader. The [`forwarder`] sends them, and [`tunnel`]
//!   streams them.
//! * Requests and responses: [`body_limit`], [`full_disk`], [`paths`] and [`ApiError`].

pub mod auth;
pub mod body_limit;
mod error;
pub mod followers;
pub mod forward;
pub mod forwarder;
pub mod full_disk;
pub mod origin;
pub mod paths;
pub mod port;
pub mod server;
pub mod tls;
pub mod tunnel;
mod visitors;

pub use axum::Router;

pub use self::error::ApiError;
