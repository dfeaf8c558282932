//! Makes a command trust the operator's CA certificates, in addition to those that it trusts anyway.
//!
//! Most programs accept an environment variable that *replaces* their trusted certificates. So we make [`copies`] of
//! the image's certificate files, add the operator's certificates, and point the variables to the copies. The copies
//! are PEM [`bundles`], and a [`keystore`] for [`java`]. A sudoers rule makes [`sudo`] keep the variables. Services and
//! builds have no supervisor as process 1, so they run this program as a [`wrapper`] instead.

mod bundles;
mod copies;
mod java;
mod keystore;
mod sudo;
pub(crate) mod wrapper;

use std::path::{Path, PathBuf};
use std::{fs, io};

use longshore_supervisor::wire::{CannotStart, Fault, HOST_CA_FILE, OPERATOR_CA_FILE, StartCommand};

use self::sudo::SudoRule;

/// A list of environment variables. If two variables have the same name, the later one wins.
type Environment = Vec<(String, String)>;

/// The operator's CA certificates. Dropping this value removes the sudoers rule that preserves the certificate
/// variables.
pub(crate) struct Authorities {
    operator_bundle: PathBuf,
    pub(crate) sudo: SudoRule,
}

impl Authorities {
    /// Looks for the operator's certificates in the directory of `file`. Returns `None` if the worker has put none
    /// there.
    pub(crate) fn beside(file: &Path) -> Option<Self> {
        let operator_bundle = file.with_file_name(OPERATOR_CA_FILE);
        operator_bundle.exists().then(|| Self { operator_bundle, sudo: SudoRule::default() })
    }

    /// Returns the command with the environment variables that make it trust the operator's certificates.
    pub(crate) fn trust(&self, mut start: StartCommand) -> Result<StartCommand, CannotStart> {
        if let Err(error) = self.add_variables(&mut start.env) {
            return Err(CannotStart { id: start.id, exit: None, reason: error.to_string(), fault: Fault::Container });
        }
        self.sudo.install(&start.argv);
        Ok(start)
    }

    fn add_variables(&self, env: &mut Environment) -> io::Result<()> {
        let system = bundles::of_system(&self.operator_bundle.with_file_name(HOST_CA_FILE));
        let written = fs::read(&self.operator_bundle).and_then(|added| {
            bundles::add_variables(env, &added, &system)?;
            java::add_variables(env, &added, &system)
        });
        written.map_err(|error| io::Error::other(format!("the operator's CA certificates cannot be provided: {error}")))
    }
}

fn value<'a>(env: &'a Environment, name: &str) -> Option<&'a str> {
    env.iter().rfind(|(known, _)| known == name).map(|(_, value)| value.as_str())
}
