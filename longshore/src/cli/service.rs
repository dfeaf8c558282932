//! The arguments of `longshore token`, `policy`, `audit`, `drain` and `debug`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use longshore_pipeline::duration_ms;
use longshore_wire::tokens::Scope;

use super::{Remote, RowArgs};

#[derive(Args, Debug)]
pub(crate) struct TokenArgs {
    #[command(subcommand)]
    pub(crate) command: TokenCommand,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Subcommand, Debug)]
pub(crate) enum TokenCommand {
    /// Add a token and print it; it is never shown again
    Add {
        /// A name that says what the token is for
        name: String,

        /// What the token allows: read, submit, cancel, secrets, debug, sandbox, worker, admin
        #[arg(long, value_name = "SCOPE,...", value_delimiter = ',', default_value = "read,submit,cancel")]
        scopes: Vec<Scope>,

        /// Tenant whose runs the token can see and submit [default: the tenant of your own token]
        #[arg(long)]
        tenant: Option<String>,

        /// Let the token expire after this time, for example 90d [default: never]
        #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
        expires: Option<u64>,
    },
    /// List the tokens that were added, without their secret values
    List,
    /// Revoke a token, and sign out those who use it
    Revoke {
        /// Id of the token, as `longshore token list` shows it
        id: String,
    },
    /// Replace the keys that sign the ID tokens of steps, and so invalidate all of those tokens
    RotateSigningKeys,
}

#[derive(Args, Debug)]
pub(crate) struct PolicyArgs {
    #[command(subcommand)]
    pub(crate) command: PolicyCommand,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Subcommand, Debug)]
pub(crate) enum PolicyCommand {
    /// Replace the policy; `pools: {}` allows everything
    Set {
        /// The policy file, YAML or JSON; - for stdin
        file: PathBuf,
    },
    /// Print the policy as a file that `set` takes
    Show,
}

#[derive(Args, Debug)]
pub(crate) struct AuditArgs {
    /// How many entries to list, newest first
    #[arg(long, value_name = "N", default_value_t = 50)]
    pub(crate) limit: usize,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Args, Debug)]
pub(crate) struct DrainArgs {
    /// The worker: its id or its host's name, as `longshore workers` shows them
    pub(crate) worker: String,

    /// Let the worker take steps again
    #[arg(long)]
    pub(crate) undo: bool,

    /// Wait until the worker's running steps have finished
    #[arg(long, conflicts_with = "undo")]
    pub(crate) wait: bool,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Args, Debug)]
pub(crate) struct DebugArgs {
    /// The run: its id, its short id, its commit, or `last`
    pub(crate) run: String,

    /// Name of the step
    pub(crate) step: String,

    #[command(flatten)]
    pub(crate) row: RowArgs,

    /// Program to run, with its arguments [default: bash, or else sh]
    #[arg(last = true)]
    pub(crate) command: Vec<String>,

    /// Do not rerun earlier steps to rebuild files that are gone
    #[arg(long)]
    pub(crate) no_rebuild: bool,

    /// For a run of `longshore run`: address of the Docker Engine [default: the one that the docker command uses]
    #[arg(long, env = "LONGSHORE_DOCKER", value_name = "ADDRESS")]
    pub(crate) docker: Option<String>,

    #[command(flatten)]
    pub(crate) remote: Remote,
}
