//! Makes git trust every certificate authority that the coordinator's own HTTP clients trust.
//!
//! Passing the environment variables on is not enough: `SSL_CERT_DIR` may list several directories with files of any
//! name, while git takes one directory, and with OpenSSL only files that are named by their hash.

use std::io::{self, Write as _};
use std::{env, fs};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tempfile::NamedTempFile;

/// Where Debian's and Red Hat's git find their CA certificates. Our bundle replaces that file, so it must include the
/// file's content.
const DEFAULT_BUNDLES: [&str; 2] = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];

/// How many bytes are encoded on one line of a PEM file.
const LINE_BYTES: usize = 48;

/// Writes the trusted CA certificates to a file for `GIT_SSL_CAINFO`. The file is written for each call, because
/// certificates get renewed.
pub(super) fn bundle() -> io::Result<NamedTempFile> {
    let mut pem = trusted_by_git();
    for certificate in rustls_native_certs::load_native_certs().certs {
        let lines: Vec<_> = certificate.chunks(LINE_BYTES).map(|line| STANDARD.encode(line)).collect();
        writeln!(pem, "\n-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----", lines.join("\n"))?;
    }
    let mut file = NamedTempFile::with_prefix("longshore-authorities-")?;
    file.write_all(&pem).map(|()| file)
}

/// The CA certificates, in PEM, that git trusts and the HTTP clients might not trust.
pub(super) fn trusted_by_git() -> Vec<u8> {
    match env::var_os("GIT_SSL_CAINFO") {
        Some(file) => fs::read(file).unwrap_or_default(),
        None if env::var_os("SSL_CERT_DIR").is_some() && env::var_os("SSL_CERT_FILE").is_none() => {
            DEFAULT_BUNDLES.iter().find_map(|file| fs::read(file).ok()).unwrap_or_default()
        }
        None => Vec::new(),
    }
}
