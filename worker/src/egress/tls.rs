//! TLS to a host, for a client that leaves TLS to its proxy.

use std::io;
use std::sync::Arc;

use longshore_protocol::process::blocking;
use longshore_protocol::tls::{pem, trusting_also};
use tokio::sync::OnceCell;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use super::streams::Stream;

/// Trusts the certificate authorities of the worker's host, and those that the operator has added.
pub(super) struct Tls {
    added: String,
    /// Most steps never need it.
    connector: OnceCell<TlsConnector>,
}

impl Tls {
    /// `added` has certificates in DER.
    pub(super) fn new(added: &[Vec<u8>]) -> Self {
        Self { added: pem(added), connector: OnceCell::new() }
    }

    pub(super) async fn connect(&self, host: &str, stream: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        let added = self.added.clone();
        let create = || blocking(move || trusting_also(added.as_bytes()).map(|config| Arc::new(config).into()));
        let connector = self.connector.get_or_try_init(create).await?;
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        Ok(Box::new(connector.connect(name, stream).await?))
    }
}
