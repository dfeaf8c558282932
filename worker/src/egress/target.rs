//! What a step asks to be connected to, and the connection that it gets.

use std::{fmt, io};

use longshore_protocol::features::normal_host;

use super::streams::Stream;

/// Where a connection is to lead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The host name, normalized by [`normal_host`].
    pub host: String,
    /// The target's TCP port.
    pub port: u16,
    /// What the connection carries.
    pub traffic: Traffic,
}

/// What a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    /// Requests for `http://` addresses.
    Http,
    /// Requests for `https://` addresses from a client that leaves TLS to its proxy, as `busybox wget` does.
    Https,
    /// Any bytes, as after a `CONNECT`.
    Opaque,
}

/// A connection for a [`Target`].
pub struct Upstream {
    /// A connection to the target or to an upstream proxy.
    pub stream: Box<dyn Stream>,
    /// Set if an upstream proxy reads the requests on this connection.
    pub via: Option<Via>,
}

/// An upstream proxy.
#[derive(Debug)]
pub struct Via {
    /// The value of `Proxy-Authorization`, if the upstream proxy requires credentials.
    pub authorization: Option<http::HeaderValue>,
}

impl Target {
    /// Reads `HOST:PORT`, where plain HTTP and HTTPS need no port.
    pub(super) fn parse(authority: &[u8], traffic: Traffic) -> Option<Self> {
        let authority = str::from_utf8(authority).ok()?;
        let (host, port) =
            authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).unwrap_or((authority, ""));
        let port = match (port, traffic) {
            ("", Traffic::Http) => 80,
            ("", Traffic::Https) => 443,
            _ => port.parse().ok()?,
        };
        Some(Self { host: normal_host(host)?, port, traffic })
    }

    /// The error for a target that the rules forbid. No other error of a gate has this kind.
    pub(super) fn refused(&self, why: impl fmt::Display) -> io::Error {
        io::Error::new(io::ErrorKind::PermissionDenied, format!("refused {self}: {why}"))
    }

    pub(super) fn unreachable(&self, why: impl fmt::Display) -> io::Error {
        io::Error::other(format!("cannot reach {self}: {why}"))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

impl Via {
    /// The header lines that every request to the upstream proxy needs.
    pub(super) fn headers(&self, host: &str) -> Vec<u8> {
        let mut lines = format!("Host: {host}\r\n").into_bytes();
        if let Some(value) = &self.authorization {
            lines.extend([b"Proxy-Authorization: ", value.as_bytes(), b"\r\n"].concat());
        }
        lines
    }
}
