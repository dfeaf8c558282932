//! The certificate authorities that Docker trusts for one registry: `certs.d/HOST/*.crt`.

use std::fs;
use std::path::Path;

use longshore_protocol::encoding;

/// Reads all of a registry's certificates as PEM, from the daemon's directory and the user's. Does blocking I/O.
pub(super) fn read(config_dir: &Path, host: &str) -> Vec<u8> {
    let dirs = [Path::new("/etc/docker"), config_dir].map(|dir| dir.join("certs.d").join(host));
    let files = dirs.iter().flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path());
    let mut pem = Vec::new();
    for path in files.filter(|path| path.extension().is_some_and(|extension| extension == "crt")) {
        match encoding::read(&path) {
            Ok(certificates) => pem.extend(certificates.bytes().chain(*b"\n")),
            Err(error) => tracing::warn!(path = %path.display(), %error, "cannot read a registry's CA certificate"),
        }
    }
    pem
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_authorities_of_this_host_are_read() {
        let dir = tempfile::tempdir().unwrap();
        for (host, name) in [("a.test:5000", "ca.crt"), ("a.test:5000", "client.key"), ("a.test", "other.crt")] {
            let dir = dir.path().join("certs.d").join(host);
            fs::create_dir_all(&dir).unwrap();
            fs::write(dir.join(name), name).unwrap();
        }
        assert_eq!(read(dir.path(), "a.test:5000"), b"ca.crt\n");
    }
}
