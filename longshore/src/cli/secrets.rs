//! The arguments of `longshore secret`.

use clap::{ArgGroup, Args, Subcommand};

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
    #[command(group = ArgGroup::new("refs").multiple(true))]
    Set {
        /// Letters, digits and _
        name: String,
        /// Only for the runs of a repository on branches that match; may be repeated [default: as before, else any run]
        #[arg(long, value_name = "PATTERN", group = "refs")]
        branch: Vec<String>,
        /// Likewise on tags
        #[arg(long, value_name = "PATTERN", group = "refs")]
        tag: Vec<String>,
        /// With those: only of this repository [default: any of the tenant's]
        #[arg(long, value_name = "REPOSITORY", requires = "refs")]
        repo: Option<String>,
    },
    /// List the names of the secrets; no command shows a value
    List,
    /// Remove a secret
    Remove {
        /// Its name
        name: String,
    },
}
