//! The certificate authorities that TLS clients trust.

use std::io;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// A TLS configuration that trusts the system's certificate authorities. Reads the system's certificates (or those of
/// `SSL_CERT_FILE`) on every call, because they may have been renewed.
pub(crate) fn trusting_the_system() -> io::Result<ClientConfig> {
    trusting_also(&[])
}

/// A TLS configuration that trusts the system's certificate authorities, and those in `pem`.
pub fn trusting_also(pem: &[u8]) -> io::Result<ClientConfig> {
    authorities(pem).map(trusting)
}

/// The system's certificate authorities, plus those in `pem`.
pub fn authorities(pem: &[u8]) -> io::Result<RootCertStore> {
    let mut found = rustls_native_certs::load_native_certs();
    for certificate in CertificateDer::pem_slice_iter(pem) {
        found.certs.push(certificate.map_err(io::Error::other)?);
    }
    let mut roots = RootCertStore::empty();
    if roots.add_parsable_certificates(found.certs).0 == 0 {
        let reason = found.errors.first().map_or_default(|error| format!(": {error}"));
        return Err(io::Error::other(format!("found no CA certificates on this system{reason}")));
    }
    Ok(roots)
}

/// The certificates in a PEM file, in DER. Other sections, such as private keys, are left out.
pub fn certificates_in(pem: &[u8]) -> io::Result<Vec<Vec<u8>>> {
    let mut certificates = Vec::new();
    for certificate in CertificateDer::pem_slice_iter(pem) {
        let certificate = certificate.map_err(io::Error::other)?;
        certificates.push(certificate.to_vec());
        RootCertStore::empty().add(certificate).map_err(io::Error::other)?;
    }
    Ok(certificates)
}

/// The CA certificates that this host trusts, in DER.
pub fn system_certificates() -> Vec<Vec<u8>> {
    rustls_native_certs::load_native_certs().certs.iter().map(|certificate| certificate.to_vec()).collect()
}

/// The cryptography of all TLS connections.
#[expect(deprecated, reason = "ring has no post-quantum key exchange; docs/internals/decisions/dependencies.md")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

pub(crate) fn trusting(roots: RootCertStore) -> ClientConfig {
    let config = ClientConfig::builder_with_provider(provider());
    let config = config.with_safe_default_protocol_versions().expect("ring has the default versions");
    config.with_root_certificates(roots).with_no_client_auth()
}

/// Encodes certificates as PEM, whose lines hold 48 bytes each.
pub fn pem(certificates: &[Vec<u8>]) -> String {
    let mut text = String::new();
    for certificate in certificates {
        text.push_str("-----BEGIN CERTIFICATE-----\n");
        text.extend(certificate.chunks(48).map(|line| STANDARD.encode(line) + "\n"));
        text.push_str("-----END CERTIFICATE-----\n");
    }
    text
}
