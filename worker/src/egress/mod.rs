//! How a step without a network reaches its allowed hosts (`docs/internals/decisions/egress.md`).
//!
//! Each step has a [`server`]. It answers [`dns`] queries with [`stand_ins`], forwards [`routed`] connections, and is an
//! HTTP [`proxy`] for the [`framed`] connections of programs that obey the proxy [`variables`]. For each [`target`] the
//! step's [`gate`] checks the host name, resolves it, checks the [`addresses`], connects only to an address that it has
//! checked, and records what it has [`seen`]. The bytes are then copied between two [`streams`], until they end or are
//! [`abandoned`]. The worker's [`own`] requests for a step pass a gate too.

mod abandoned;
mod addresses;
pub mod dns;
mod framed;
mod gate;
mod own;
pub mod proxy;
mod routed;
mod seen;
mod server;
mod stand_ins;
mod streams;
mod target;
mod tls;
mod variables;

pub use self::addresses::{Destination, EgressConfig};
pub(crate) use self::own::OwnProxy;
pub(crate) use self::seen::Seen;
pub(crate) use self::server::Server;
pub(crate) use self::variables::direct_hosts;
