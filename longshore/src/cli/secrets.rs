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
        /// Name of the secret: letters, digits and _
        name: String,
        /// Limit the secret to repository runs on matching branches; may be repeated [default: the secret's current
        /// limit, or else any run]
        #[arg(long, value_name = "PATTERN", group = "refs")]
        branch: Vec<String>,
        /// Limit the secret to repository runs on matching tags; may be repeated
        #[arg(long, value_name = "PATTERN", group = "refs")]
        tag: Vec<String>,
        /// With --branch or --tag: limit the secret to this repository [default: any of the tenant's]
        #[arg(long, value_name = "REPOSITORY", requires = "refs")]
        repo: Option<String>,
    },
    /// List the names of the secrets; no command shows a value
    List,
    /// Remove a secret
    Remove {
        /// Name of the secret
        name: String,
    },
}
