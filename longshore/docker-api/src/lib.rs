//! Serves the API of a Docker Engine on a unix socket. Each container is a sandbox on a fleet
//! (`docs/internals/decisions/docker-api.md`).
//!
//! | module | what it does |
//! |---|---|
//! | `server`, `socket` | accept Docker's clients, and work around their habits |
//! | `routes` | translate requests and responses |
//! | `body` | reads a request's JSON as Docker does, and refuses the fields that are not served |
//! | `table`, `images`, `networks` | find containers, images and networks by their names |
//! | `spec` | turns a container's settings into a request for a sandbox, or refuses them |
//! | `container`, `exec`, `health`, `log`, `ports` | keep what Docker knows about a container, and a sandbox does not |
//! | `mounts` | serves volumes, and keeps bind mounts equal to their sources |
//! | `process` | follows one process across restarts of the coordinator and the worker |
//! | `fleet` | creates sandboxes, keeps them alive, and calls them |

mod body;
mod container;
mod error;
mod exec;
mod fleet;
mod health;
mod images;
mod log;
mod mounts;
mod networks;
mod ports;
mod process;
mod routes;
mod server;
mod socket;
mod spec;
mod table;

pub use self::error::Error;
pub use self::fleet::{Config, Fleet};
pub use self::server::serve;
