//! Makes a command trust the operator's CA certificates, in addition to those that it trusts anyway.
//!
//! Most programs take a variable that *replaces* their bundle of certificates, so each variable points to a copy of the
//! original bundle with the operator's certificates added. The copies are in `/dev`, which is in no snapshot.

use std::borrow::Cow;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::Path;

use longshore_supervisor::wire::{CannotStart, Fault, HOST_CA_FILE, OPERATOR_CA_FILE, PRIVATE_DIR, StartCommand};

/// The variables that name a bundle, each with the one that its program reads if it is not set.
const VARIABLES: [(&str, Option<&str>); 9] = [
    ("SSL_CERT_FILE", None), // OpenSSL, Python, Ruby, Go
    ("CURL_CA_BUNDLE", Some("SSL_CERT_FILE")),
    ("REQUESTS_CA_BUNDLE", Some("CURL_CA_BUNDLE")), // also pip and conda
    ("PIP_CERT", Some("REQUESTS_CA_BUNDLE")),
    ("AWS_CA_BUNDLE", Some("REQUESTS_CA_BUNDLE")),
    ("GIT_SSL_CAINFO", None),
    ("NODE_EXTRA_CA_CERTS", None),
    ("CARGO_HTTP_CAINFO", Some("SSL_CERT_FILE")),
    ("GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", None),
];

/// Where distributions keep their bundle: Debian and Alpine, Red Hat (two places), SUSE, and others.
const SYSTEM_BUNDLES: [&str; 5] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Several times the size of a distribution's bundle. A copy counts towards the step's memory.
const BUNDLE_BYTES_MAX: u64 = 2 * 1024 * 1024;

/// Adds the variables to a command if the worker has put certificates beside `socket`.
pub(crate) fn trust<'a>(start: &'a StartCommand, socket: &Path) -> Result<Cow<'a, StartCommand>, CannotStart> {
    let added = match fs::read(socket.with_file_name(OPERATOR_CA_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Cow::Borrowed(start)),
        added => added,
    };
    let mut start = start.clone();
    match added.and_then(|added| write_bundles(&mut start.env, &added, &socket.with_file_name(HOST_CA_FILE))) {
        Ok(()) => Ok(Cow::Owned(start)),
        Err(error) => {
            let reason = format!("the operator's CA certificates cannot be provided: {error}");
            Err(CannotStart { id: start.id, exit: None, reason, fault: Fault::Container })
        }
    }
}

fn write_bundles(env: &mut Vec<(String, String)>, added: &[u8], host_bundle: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o711).create(PRIVATE_DIR)?;
    // A command may install the bundle that its image lacks, and must then still reach public servers.
    let system = SYSTEM_BUNDLES.iter().map(Path::new).chain([host_bundle]).find_map(read_bundle).unwrap_or_default();
    let default = write("ca-bundle.pem", &[added, &system])?;
    for (name, fallback) in VARIABLES {
        let path = match value(env, name) {
            Some(own) => match read_bundle(Path::new(own)) {
                Some(bundle) => write(&format!("{name}.pem"), &[added, &bundle])?,
                None => continue,
            },
            None => fallback.and_then(|other| value(env, other)).unwrap_or(&default).to_owned(),
        };
        env.push((name.to_owned(), path));
    }
    if value(env, "APT_CONFIG").is_none() {
        let setting = format!("Acquire::https::CaInfo \"{default}\";\n");
        env.push(("APT_CONFIG".to_owned(), write("apt.conf", &[setting.as_bytes()])?));
    }
    Ok(())
}

/// A template may have recorded the values of an earlier command. Those count as not set.
fn value<'a>(env: &'a [(String, String)], name: &str) -> Option<&'a str> {
    let (_, value) = env.iter().rfind(|(known, _)| known == name)?;
    let is_stale = value.starts_with(PRIVATE_DIR) && !Path::new(value).exists();
    (!is_stale).then_some(value)
}

/// Reads only a regular file that everybody may read: a pipe would block the supervisor, and the copy is public.
fn read_bundle(path: &Path) -> Option<Vec<u8>> {
    let file = fs::metadata(path).ok().filter(|_| path.is_absolute())?;
    let is_usable = file.is_file() && file.mode() & 0o004 != 0 && (1..=BUNDLE_BYTES_MAX).contains(&file.len());
    is_usable.then(|| fs::read(path).ok())?
}

/// Returns the new file's path.
fn write(name: &str, parts: &[&[u8]]) -> io::Result<String> {
    let path = format!("{PRIVATE_DIR}/{name}");
    fs::write(&path, parts.concat())?;
    Ok(path)
}
