//! Chooses the DNS domain under which a client reaches the ports of sandboxes. Responses must always name a domain,
//! because an SDK would otherwise send its requests and tokens to E2B's own domain.

use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::uri::Authority;
use longshore_sandboxes::Sandboxes;

use crate::inside::header;

/// The default domain for sandboxes. Names under `localhost` resolve to the loopback address (RFC 6761).
pub(crate) const LOCAL: &str = "sandbox.localhost";

/// The domain that clients get when `--sandbox-domain` is needed but not set. Names under `invalid` never resolve, so
/// the client fails with an error message that names the missing flag.
const MISSING: &str = "coordinator-needs-sandbox-domain.invalid";

pub(crate) struct Domain(pub(crate) String);

impl FromRequestParts<Arc<Sandboxes>> for Domain {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, sandboxes: &Arc<Sandboxes>) -> Result<Self, Infallible> {
        let domain = sandboxes.config.domain.clone().or_else(|| local(header(&parts.headers, "host")?));
        Ok(Self(domain.unwrap_or_else(|| MISSING.to_owned())))
    }
}

/// The path prefix under which a client has reached the API. URLs in responses start with the same prefix.
#[derive(Clone)]
pub(crate) struct Prefix(pub(crate) &'static str);

/// Returns the sandbox domain for a client that connected to `localhost` or the loopback address. Returns `None` for
/// any other `host`.
fn local(host: &str) -> Option<String> {
    let authority: Authority = host.parse().ok()?;
    let address = authority.host().trim_matches(['[', ']']).parse::<IpAddr>();
    let is_local = authority.host() == "localhost"
        || address.is_ok_and(|address| address == Ipv4Addr::LOCALHOST || address == Ipv6Addr::LOCALHOST);
    is_local.then(|| authority.port_u16().map_or_else(|| LOCAL.to_owned(), |port| format!("{LOCAL}:{port}")))
}
