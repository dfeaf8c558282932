//! The supervisor's binary as a wrapper that gives the operator's CA certificates to services and builds.

use std::path::PathBuf;

use bollard::models::HostConfig;
use longshore_supervisor::wire::PRIVATE_DIR;

use super::{MOUNTED_AT, Supervisors};
use crate::containers::read_only_bind;

pub(crate) struct TrustWrapper {
    /// Each file's name below [`MOUNTED_AT`], and its path on the worker's disk.
    pub(crate) files: Vec<(&'static str, PathBuf)>,
}

impl Supervisors {
    /// Returns the wrapper that provides the operator's CA certificates, or `None` if there are none.
    pub(crate) fn trust_wrapper(&self) -> Option<TrustWrapper> {
        self.begun().ok()?.files.has_ca_certificates().then(|| self.wrapper())?
    }

    /// Like [`trust_wrapper`](Self::trust_wrapper), for a container that needs the binary even without certificates.
    pub(crate) fn wrapper(&self) -> Option<TrustWrapper> {
        Some(TrustWrapper { files: self.begun().ok()?.files.of_wrapper() })
    }
}

impl TrustWrapper {
    /// The arguments to put before the program of a build's `RUN` or of a probe, so that it starts through the wrapper.
    pub(crate) fn prefix() -> Vec<String> {
        vec![format!("{MOUNTED_AT}/supervisor"), "trust".to_owned()]
    }

    /// The arguments to put before a service's program. This form of the wrapper can change the container's files, by
    /// installing the sudo rule.
    pub(crate) fn service_prefix() -> Vec<String> {
        vec![format!("{MOUNTED_AT}/supervisor"), "trust-service".to_owned()]
    }

    /// Mounts the wrapper binary and the CA certificates, and a directory in which the image's user can write
    /// certificate bundles.
    pub(crate) fn mount(&self, host: &mut HostConfig) {
        let mounts = self.files.iter().map(|(name, path)| read_only_bind(path, &format!("{MOUNTED_AT}/{name}")));
        host.mounts.get_or_insert_default().extend(mounts);
        host.tmpfs.get_or_insert_default().insert(PRIVATE_DIR.to_owned(), "mode=1777".to_owned());
    }
}
