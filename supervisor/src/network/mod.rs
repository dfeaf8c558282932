//! Routes a container's outgoing connections and DNS queries to sockets that its worker holds
//! (`docs/internals/decisions/egress.md`).
//!
//! A socket belongs to the network namespace in which it was created, whoever holds it. So the supervisor, which has no
//! privileges, creates the [`Sockets`], and [passes](passing) them to a process with `NET_ADMIN`. That process installs
//! the `rules` and a sandbox's `bridges`, which `nftables` and `netlink` encode.
//!
//! The connections to the HTTP proxy are not routed, but forwarded in [`frames`]. Both kinds can pass a [`reset`] on.

mod bridges;
pub mod frames;
mod netlink;
mod nftables;
pub mod passing;
pub mod reset;
mod rules;
mod sockets;

pub use self::rules::{LISTENER, NAME_SERVER, OWN_ADDRESS, is_routed};
pub(crate) use self::sockets::serve;
pub use self::sockets::{Change, Listeners, Sockets};
