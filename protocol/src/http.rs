//! HTTP clients. Every one begins here: by itself, reqwest has no TLS provider and panics.

use std::io;

use reqwest::ClientBuilder;
use tokio_rustls::rustls::RootCertStore;

use crate::tls;

/// A client for `http://`. It reads no certificates, so it starts fast, also on a system that has none.
pub fn plain() -> ClientBuilder {
    ClientBuilder::new().tls_backend_preconfigured(tls::trusting(RootCertStore::empty()))
}

/// A client for `https://` too. It trusts the system's authorities and those in `pem`. Reads files, for some
/// milliseconds.
pub fn with_tls(pem: &[u8]) -> io::Result<ClientBuilder> {
    Ok(ClientBuilder::new().tls_backend_preconfigured(tls::trusting_also(pem)?))
}
