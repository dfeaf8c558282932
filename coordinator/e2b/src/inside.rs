//! What the handlers for a sandbox's processes, files and ports share: addresses, users and token checks.

use std::sync::Arc;

use axum::http::HeaderMap;
use longshore_sandboxes::{Sandboxes, Target};
use longshore_supervisor::calls::Place;

/// The port of `envd`, the daemon that E2B runs in each sandbox. Clients address all requests to this port, except
/// requests to servers that they have started in the sandbox.
pub(crate) const OWN_PORT: u16 = 49983;

pub(crate) const TOKEN_HEADER: &str = "x-access-token";

/// A port of a sandbox.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) id: String,
    pub(crate) port: u16,
}

/// A sandbox, and the user account under which a request acts in it.
pub(crate) struct Inside {
    pub(crate) sandboxes: Arc<Sandboxes>,
    pub(crate) sandbox: Target,
    pub(crate) user: Option<String>,
}

impl Address {
    /// Parses the `PORT-ID` label of a host name.
    pub(crate) fn of_label(label: &str) -> Option<Self> {
        let (port, id) = label.split_once('-')?;
        Some(Self { id: id.to_owned(), port: port.parse().ok()? })
    }

    pub(crate) fn of_headers(headers: &HeaderMap) -> Option<Self> {
        let port = header(headers, "e2b-sandbox-port").map_or(Some(OWN_PORT), |port| port.parse().ok())?;
        Some(Self { id: header(headers, "e2b-sandbox-id")?.to_owned(), port })
    }
}

impl Inside {
    pub(crate) fn place(&self, path: String) -> Place {
        Place { user: self.user.clone(), path }
    }
}

pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Compares a token with a secret in constant time, by comparing their BLAKE3 hashes.
pub(crate) fn is_same(given: &str, secret: &str) -> bool {
    blake3::hash(given.as_bytes()) == blake3::hash(secret.as_bytes())
}
