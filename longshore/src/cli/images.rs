//! The flags that control when a host pulls images, how it makes snapshots, and which extra CA certificates its
//! containers trust.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use longshore_pipeline::pull_policy;
use longshore_protocol::pull::PullPolicy;
use longshore_protocol::tls;
use longshore_worker::{Config, SnapshotMode};

use crate::failure::Failure;

#[derive(Args, Clone, Debug)]
pub(crate) struct ImageArgs {
    /// When to pull the images of steps that set no `pull`: missing, always, or an age such as 12h
    #[arg(long, env = "LONGSHORE_PULL", value_name = "WHEN", value_parser = pull_policy, default_value = "missing")]
    pull: PullPolicy,

    /// A PEM file with CA certificates that all steps and sandboxes trust, in addition to those of their images
    #[arg(long, env = "LONGSHORE_CA_CERT", value_name = "FILE")]
    ca_cert: Option<PathBuf>,

    /// How to make snapshots: auto keeps layers of the worker's own where that works, commit uses only Docker's API
    #[arg(long, env = "LONGSHORE_SNAPSHOTS", value_name = "HOW", default_value = "auto")]
    snapshots: Snapshots,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Snapshots {
    Auto,
    Commit,
}

impl ImageArgs {
    /// Applies these flags to a worker's configuration.
    pub(crate) fn apply(self, config: Config) -> Result<Config, Failure> {
        if config.direct && self.ca_cert.is_some() {
            return Err(Failure::input("--ca-cert needs a supervisor, and --direct has none"));
        }
        let ca_certificates = self.ca_cert.as_deref().map(read_certificates).transpose()?.unwrap_or_default();
        let snapshots = match self.snapshots {
            Snapshots::Auto => SnapshotMode::Auto,
            Snapshots::Commit => SnapshotMode::Commit,
        };
        Ok(Config { pull: Some(self.pull), ca_certificates, snapshots, ..config })
    }
}

fn read_certificates(file: &Path) -> Result<Vec<Vec<u8>>, Failure> {
    let reason = match std::fs::read(file).and_then(|pem| tls::certificates_in(&pem)) {
        Ok(certificates) if !certificates.is_empty() => return Ok(certificates),
        Ok(_) => "the file has no certificate in PEM; `openssl x509 -inform der` converts a binary one".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Failure::input(format!("--ca-cert {}: {reason}", file.display())))
}
