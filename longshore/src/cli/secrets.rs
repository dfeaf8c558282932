//! The arguments of `longshore secret`.

use clap::{Args, Subcommand};

use super::Remote;

#[derive(Args, Debug)]
pub(crate) struct SecretArgs {
    #[command(subcommand)]
    pub(crate) command: SecretCommand,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Subcommand, Debug)]
pub(crate) enum SecretCommand {
    /// Store a secret, or replace it; the value comes from standard input
    Set {
        /// Letters, digits and _
        name: String,
    },
    /// List the names of the secrets; no command shows a value
    List,
    /// Remove a secret
    Remove {
        /// Its name
        name: String,
    },
}
