//! The arguments of `longshore up`, `token`, `policy`, `audit`, `drain` and `debug`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use longshore_pipeline::duration_ms;
use longshore_wire::tokens::Scope;
use longshore_worker::config::FAILED_FOR;

use super::capacity::{CapacityArgs, plain_gpus};
use super::daemons::SLOTS_MAX;
use super::sandboxes::ServedArgs;
use super::{KeepArgs, Remote, RowArgs};

#[derive(Args, Debug)]
#[command(mut_arg("host_gpus", plain_gpus))]
pub(crate) struct UpArgs {
    /// Address on which the web UI and the API listen; an address other than loopback requires a token
    #[arg(long, env = "LONGSHORE_LISTEN", value_name = "ADDRESS", default_value = "127.0.0.1:7420")]
    pub(crate) listen: SocketAddr,

    /// Token that commands must send and the web UI asks for; it has every scope [default: no token is required]
    #[arg(long, env = "LONGSHORE_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    pub(crate) token: Option<String>,

    /// How many steps run at the same time [default: number of cores]
    #[arg(long, env = "LONGSHORE_SLOTS", value_parser = clap::value_parser!(u32).range(1..=SLOTS_MAX))]
    pub(crate) slots: Option<u32>,

    #[command(flatten)]
    pub(crate) capacity: CapacityArgs,

    /// Address of the Docker Engine [default: the one that the docker command uses]
    #[arg(long, env = "LONGSHORE_DOCKER", value_name = "ADDRESS")]
    pub(crate) docker: Option<String>,

    /// Allow privileged services and `docker: true`; anyone who may submit then is root on the Docker host
    #[arg(long, env = "LONGSHORE_ALLOW_PRIVILEGED", value_parser = super::switch)]
    pub(crate) allow_privileged: bool,

    /// Seconds to keep the stopped container of a failed step for `longshore debug`; 0 keeps none
    #[arg(long, env = "LONGSHORE_FAILED_FOR", value_name = "SECONDS", default_value_t = FAILED_FOR.as_secs())]
    pub(crate) failed_for: u64,

    #[command(flatten)]
    pub(crate) sandboxes: ServedArgs,
    #[command(flatten)]
    pub(crate) repositories: super::repositories::ServedRepositories,

    #[command(flatten)]
    pub(crate) keep: KeepArgs,
}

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
