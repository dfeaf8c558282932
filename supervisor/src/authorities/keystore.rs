//! Reads Java's trust stores, and merges them into a single PKCS #12 file (RFC 7292).
//!
//! The result has no MAC, so Java opens it with any password or none. The encrypted parts of an original are copied as
//! they are, and Java decrypts them with the password that the user gives it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::copies;

// Tags of DER.
const OCTET_STRING: u8 = 0x04;
const BMP_STRING: u8 = 0x1e;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const EXPLICIT: u8 = 0xa0;

// Complete DER encodings of the version number 3 and of the object identifiers that PKCS #12 uses.
const VERSION: &[u8] = b"\x02\x01\x03";
const DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
const CERTIFICATE_BAG: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x03";
const X509_CERTIFICATE: &[u8] = b"\x06\x0a\x2a\x86\x48\x86\xf7\x0d\x01\x09\x16\x01";
const FRIENDLY_NAME: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x09\x14";
/// The object identifier 2.16.840.1.113894.746875.1.1. Java trusts only certificates that have this attribute.
const TRUSTED_USAGE: &[u8] = b"\x06\x0c\x60\x86\x48\x01\x86\xf9\x66\xad\xca\x7b\x01\x01";
const ANY_USAGE: &[u8] = b"\x06\x04\x55\x1d\x25\x00";

/// The magic number of Java's older format, and its version 2.
const JKS_HEADER: &[u8] = b"\xfe\xed\xfe\xed\0\0\0\x02";
const JKS_PRIVATE_KEY: usize = 1;
const JKS_CERTIFICATE: usize = 2;

/// The `ContentInfo` values of a store, one after the other.
pub(super) struct Keystore(Vec<u8>);

impl Keystore {
    pub(super) fn from_pem(bundle: &[u8]) -> Self {
        let text = String::from_utf8_lossy(bundle);
        let blocks = text.split("-----BEGIN CERTIFICATE-----").skip(1).filter_map(|rest| rest.split_once('-'));
        let decoded = blocks.filter_map(|(block, _)| STANDARD.decode(block.lines().collect::<String>()).ok());
        Self(typed(DATA, &der(SEQUENCE, &[&decoded.map(|certificate| bag(&certificate)).collect::<Vec<_>>().concat()])))
    }

    /// Returns `None` if the file is neither JKS nor PKCS #12.
    pub(super) fn decode(file: &[u8]) -> Option<Self> {
        if let Some(entries) = file.strip_prefix(JKS_HEADER) {
            return Self::decode_jks(entries);
        }
        let info = content(content(file, SEQUENCE)?.strip_prefix(VERSION)?, SEQUENCE)?.strip_prefix(DATA)?;
        [EXPLICIT, OCTET_STRING, SEQUENCE].into_iter().try_fold(info, content).map(|parts| Self(parts.to_vec()))
    }

    fn decode_jks(mut entries: &[u8]) -> Option<Self> {
        let rest = &mut entries;
        let mut bags = Vec::new();
        for _ in 0..number(rest, 4)? {
            let kind = number(rest, 4)?;
            field(rest, 2)?; // the alias
            rest.split_off(..8)?; // the date
            let chain_length = match kind {
                JKS_CERTIFICATE => 1,
                JKS_PRIVATE_KEY => field(rest, 4).and_then(|_key| number(rest, 4))?,
                _ => return None,
            };
            for position in 0..chain_length {
                field(rest, 2)?; // "X.509"
                let certificate = field(rest, 4)?;
                // Keep only the first certificate in a private key's chain. Java trusts that certificate, but not its
                // issuers.
                if position == 0 {
                    bags.extend(bag(certificate));
                }
            }
        }
        Some(Self(typed(DATA, &der(SEQUENCE, &[&bags]))))
    }

    pub(super) fn encode(stores: &[Self]) -> Vec<u8> {
        let parts: Vec<_> = stores.iter().map(|store| store.0.as_slice()).collect();
        der(SEQUENCE, &[VERSION, &typed(DATA, &der(SEQUENCE, &parts))])
    }
}

/// The `SafeBag` of a trusted certificate.
fn bag(certificate: &[u8]) -> Vec<u8> {
    let attribute = |kind: &[u8], value: &[u8]| der(SEQUENCE, &[kind, &der(SET, &[value])]);
    let alias: Vec<_> = copies::name_for(certificate).encode_utf16().flat_map(u16::to_be_bytes).collect();
    let name = attribute(FRIENDLY_NAME, &der(BMP_STRING, &[&alias]));
    let attributes = der(SET, &[&attribute(TRUSTED_USAGE, ANY_USAGE), &name]);
    der(SEQUENCE, &[CERTIFICATE_BAG, &der(EXPLICIT, &[&typed(X509_CERTIFICATE, certificate)]), &attributes])
}

/// Encodes `bytes` in DER, together with the object identifier `kind`. PKCS #12 uses this structure for both
/// `ContentInfo` and `CertBag`.
fn typed(kind: &[u8], bytes: &[u8]) -> Vec<u8> {
    der(SEQUENCE, &[kind, &der(EXPLICIT, &[&der(OCTET_STRING, &[bytes])])])
}

fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let mut encoded = vec![tag];
    if let Ok(short @ ..0x80) = u8::try_from(content.len()) {
        encoded.push(short);
    } else {
        encoded.push(0x80);
        for byte in content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0) {
            encoded[1] += 1;
            encoded.push(byte);
        }
    }
    encoded.extend(content);
    encoded
}

/// The content of the first value in DER, if it has this tag.
fn content(encoded: &[u8], tag: u8) -> Option<&[u8]> {
    let mut rest = encoded.strip_prefix(&[tag])?;
    match number(&mut rest, 1)? {
        short @ ..=0x7f => rest.get(..short),
        long @ 0x81..=0x84 => field(&mut rest, long - 0x80),
        _ => None,
    }
}

/// Consumes a length of `width` bytes, and then that many bytes.
fn field<'a>(rest: &mut &'a [u8], width: usize) -> Option<&'a [u8]> {
    let length = number(rest, width)?;
    rest.split_off(..length)
}

fn number(rest: &mut &[u8], width: usize) -> Option<usize> {
    Some(rest.split_off(..width)?.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
}
