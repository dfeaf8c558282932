//! Builds HTTP clients. Every client must be created here, because reqwest by itself has no TLS provider and panics.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Url};
use tokio_rustls::rustls::RootCertStore;

use crate::tls;

/// Encodes a query value or a path segment: step names hold brackets, commas and equals signs.
pub fn percent_encoded(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// A client for `http://`. It reads no certificates, so it starts fast, and works on a system that has none.
pub fn plain() -> ClientBuilder {
    ClientBuilder::new().tls_backend_preconfigured(tls::trusting(RootCertStore::empty()))
}

/// A client that also supports `https://`. It trusts the system's certificate authorities and those in `pem`. Reading
/// the certificate files takes a few milliseconds.
pub fn with_tls(pem: &[u8]) -> io::Result<ClientBuilder> {
    Ok(ClientBuilder::new().tls_backend_preconfigured(tls::trusting_also(pem)?))
}

/// A client with or without TLS, depending on the address's scheme.
pub fn for_address(address: &str) -> io::Result<ClientBuilder> {
    if Url::parse(address).is_ok_and(|url| url.scheme() == "https") { with_tls(&[]) } else { Ok(plain()) }
}

/// A client for an external service. It follows no redirects, because only an admin may decide where requests go.
pub fn outgoing(url: &Url, timeout: Duration) -> io::Result<Client> {
    let mut builder = for_address(url.as_str())?;
    if is_loopback(url) {
        builder = builder.no_proxy();
    }
    let agent = concat!("longshore/", env!("CARGO_PKG_VERSION"));
    builder.user_agent(agent).redirect(Policy::none()).timeout(timeout).build().map_err(io::Error::other)
}

/// Whether a URL leads to this machine's loopback, which no proxy can reach.
pub fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    let literal = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost" || literal.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// The root cause of an error, which is the most informative part. It says `Connection refused`, for example, while the
/// outer errors say only that a request failed.
pub fn first_cause(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause.to_string()
}
