//! Sets the environment variables that point programs to a PEM bundle of CA certificates.

use std::io;
use std::path::Path;

use super::{Environment, copies, value};

/// The environment variables that point to a CA bundle. The second name in each pair is the variable that programs fall
/// back to when the first is unset.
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

/// Returns the image's system CA bundle, or the host's bundle if the image has none. The fallback matters for a command
/// that installs the CA package itself: our variables override that package's bundle, so they must already cover public
/// servers.
pub(super) fn of_system(host_bundle: &Path) -> Vec<u8> {
    SYSTEM_BUNDLES.iter().map(Path::new).chain([host_bundle]).find_map(copies::read_original).unwrap_or_default()
}

pub(super) fn add_variables(env: &mut Environment, added: &[u8], system: &[u8]) -> io::Result<()> {
    let default = copies::write("ca-bundle.pem", &[added, system].concat())?;
    for (name, fallback) in VARIABLES {
        let path = match current(env, name) {
            Some(own) if copies::is_copy(own) => continue,
            Some(own) => match copies::read_original(Path::new(own)) {
                Some(bundle) => copies::write(&format!("{}.pem", copies::name_for(own)), &[added, &bundle].concat())?,
                None => continue,
            },
            None => fallback.and_then(|other| current(env, other)).unwrap_or(&default).to_owned(),
        };
        env.push((name.to_owned(), path));
    }
    if current(env, "APT_CONFIG").is_none() {
        let setting = format!("Acquire::https::CaInfo \"{default}\";\n");
        env.push(("APT_CONFIG".to_owned(), copies::write("apt.conf", setting.as_bytes())?));
    }
    Ok(())
}

fn current<'a>(env: &'a Environment, name: &str) -> Option<&'a str> {
    value(env, name).filter(|path| !copies::is_stale(path))
}

#[cfg(test)]
mod tests {
    #[test]
    fn sudo_keeps_every_variable() {
        for (name, _) in super::VARIABLES {
            assert!(include_str!("sudoers").split([' ', '"']).any(|word| word == name), "{name}");
        }
    }
}
