//! The connection to one container's supervisor. It survives reconnects, and ends with the container or with the last
//! [`Link`].
//!
//! 1. [`handle`] sends requests to the task behind the connection;
//! 2. [`task`] does what they ask for;
//! 3. [`messages`] takes what the supervisor reports; [`hello`] compares what both sides know when a connection begins;
//! 4. [`command`] puts the output of the running command together;
//! 5. [`connection`] reads and writes frames;
//! 6. [`absence`] asks the Engine about the container while there is no connection.

mod absence;
mod command;
mod connection;
mod handle;
mod hello;
mod messages;
mod task;

pub(super) use self::absence::Identity;
pub(super) use self::handle::{Link, Opening, Request};
pub(super) use self::task::open;
