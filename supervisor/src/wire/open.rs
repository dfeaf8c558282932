//! The worker's requests for sockets in the container's network namespace.

use serde::{Deserialize, Serialize};

/// The socket next to the main socket, to which the supervisor connects once for each [`Open`].
pub const OPEN_SOCKET: &str = "open";

/// The payload of [`ToSupervisor::Open`](super::ToSupervisor::Open). The response begins with one byte for
/// [`Opened`], and `id u64 LE`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Open {
    /// Distinguishes the response from those to requests that the worker has given up.
    pub id: u64,
    /// What the worker needs.
    pub what: ToOpen,
}

/// What the supervisor is to open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ToOpen {
    /// New [`Sockets`](crate::network::Sockets), which are passed with the response.
    Sockets,
    /// A connection to this host and port, if the host is the container itself. Its bytes follow the response, in
    /// [frames](crate::network::frames) if the supervisor's connections to the proxy have them.
    Connection(String, u16),
}

/// The result of an [`Open`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opened {
    /// The sockets or the connection are open.
    Done = 0,
    /// The host is not this container.
    Foreign = 1,
    /// The kernel has no such sockets, or nothing listens at the port.
    Failed = 2,
}

impl From<u8> for Opened {
    fn from(byte: u8) -> Self {
        [Self::Done, Self::Foreign].into_iter().find(|known| *known as u8 == byte).unwrap_or(Self::Failed)
    }
}
