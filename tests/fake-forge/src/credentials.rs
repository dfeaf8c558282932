//! Signatures, hashes and keys.

use std::fmt::Write as _;
use std::process::Command;
use std::sync::LazyLock;

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::{Digest as _, Sha256};

/// The token that every installation of a GitHub App gets.
pub const INSTALLATION_TOKEN: &str = "installation-token";

/// The value of the header `X-Hub-Signature-256` for a delivery.
pub fn signature(secret: &str, body: &[u8]) -> String {
    let mut mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).expect("HMAC takes keys of any length");
    mac.update(body);
    format!("sha256={}", hex(&mac.finalize().into_bytes()))
}

/// The SHA-256 in hex, by which Git LFS names an object.
pub fn sha256(content: &[u8]) -> String {
    hex(&Sha256::digest(content))
}

/// The private key of a GitHub App, in PEM format. It is generated, because secret scanners reject a committed key.
pub fn app_key() -> &'static str {
    static KEY: LazyLock<String> = LazyLock::new(|| {
        let output = Command::new("openssl").args(["genrsa", "2048"]).output().expect("openssl is installed");
        String::from_utf8(output.stdout).expect("PEM is text")
    });
    &KEY
}

fn hex(bytes: &[u8]) -> String {
    let mut text = String::new();
    for byte in bytes {
        write!(text, "{byte:02x}").expect("a string takes any text");
    }
    text
}
