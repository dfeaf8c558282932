//! What all HTTP front ends share: the [`server`] with its [`tls`], [`auth`], [`forward`]ing to the leader, and error
//! responses. The routes themselves are in the crates `api`, `web` and `e2b`.

pub mod auth;
pub mod body_limit;
mod error;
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
