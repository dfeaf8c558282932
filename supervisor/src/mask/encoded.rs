//! Computes the base64 and URL-encoded forms of a secret, so that they are masked in output too.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};

use super::PART_BYTES_MIN;

/// The lengths of lines that `base64` and `openssl` write.
const BASE64_COLUMNS: [usize; 2] = [76, 64];

pub(super) fn base64_alone(secret: &[u8]) -> Vec<String> {
    let mut forms = Vec::new();
    for alone in [STANDARD.encode(secret), STANDARD.encode([secret, b"\n"].concat())] {
        for columns in BASE64_COLUMNS {
            for line in alone.as_bytes().chunks(columns) {
                forms.push(String::from_utf8_lossy(line).into_owned());
            }
        }
        forms.push(alone);
    }
    forms
}

/// The base64 forms of a secret inside a longer text such as `user:SECRET`. The secret can start at any of the three
/// positions of a base64 group.
pub(super) fn base64_within(secret: &[u8]) -> Vec<String> {
    let mut forms = Vec::new();
    for before in 0..3_usize {
        let encoded = STANDARD_NO_PAD.encode([&[0; 2][..before], secret].concat());
        // Keep only the base64 characters that depend on the secret alone, and not on the bytes around it.
        let own = encoded.get((before * 8).div_ceil(6)..(before + secret.len()) * 8 / 6).unwrap_or_default();
        // Also mask the encoded secret with its first few characters removed. An encoder may wrap the line within those
        // characters, where the matcher does not allow a line break.
        for rest in (0..PART_BYTES_MIN).filter_map(|skipped| own.get(skipped..)) {
            forms.push(rest.to_owned());
            forms.push(rest.replace('+', "-").replace('/', "_"));
        }
    }
    forms
}

/// Returns the URL-encoded forms of a secret. Encoders differ in the case of hex digits, in how they write a space, and
/// in which characters they leave unencoded.
pub(super) fn url_forms(secret: &str) -> Vec<String> {
    let mut forms = Vec::new();
    for kept in ["-_.~", "-_.~/", "-_.~!*'()", "-_.*"] {
        for lower in [false, true] {
            let digits = if lower { b"0123456789abcdef" } else { b"0123456789ABCDEF" };
            for has_plus in [false, true] {
                let mut encoded = Vec::new();
                for byte in secret.bytes() {
                    match byte {
                        b' ' if has_plus => encoded.push(b'+'),
                        _ if byte.is_ascii_alphanumeric() || kept.as_bytes().contains(&byte) => encoded.push(byte),
                        _ => encoded.extend_from_slice(&[
                            b'%',
                            digits[usize::from(byte >> 4)],
                            digits[usize::from(byte & 15)],
                        ]),
                    }
                }
                forms.push(String::from_utf8_lossy(&encoded).into_owned());
            }
        }
    }
    forms
}
