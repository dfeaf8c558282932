//! How a step without a network reaches its allowed hosts (`docs/internals/decisions/egress.md`).
//!
//! Each step has a [`server`]. It answers [`dns`] queries with [`stand_ins`], forwards [`routed`] connections, and is an
//! HTTP proxy for [`requests`]. For each connection the step's [`gate`] checks the host name, resolves it, checks the
//! [`addresses`], and connects only to an address that it has checked. The worker's [`own`] requests for a step pass a
//! gate too.

mod addresses;
pub mod dns;
mod gate;
mod own;
pub mod requests;
mod routed;
mod server;
mod stand_ins;

pub use self::addresses::{Destination, EgressConfig};
pub(crate) use self::gate::Seen;
pub(crate) use self::own::OwnProxy;
pub(crate) use self::server::Server;
