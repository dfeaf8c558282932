//! The commands that change a run: retry, repeat, approve and cancel.

use clap::{Args, ValueEnum};

use super::daemons::SLOTS_MAX;
use super::without_host_prefix;
use super::{GrantArgs, Remote};

#[derive(Args, Debug)]
#[command(mut_args(without_host_prefix))]
pub(crate) struct RetryArgs {
    /// The run: its id, its short id, its commit, or `last`
    #[arg(default_value = "last")]
    pub(crate) run: String,

    /// Retry only this step, the instances of this matrix step, or the steps that match a pattern; steps that depend on
    /// them run too
    pub(crate) step: Option<String>,
    /// Retry only steps and rows that ended in this way; may be repeated [default: all but failed rows]
    #[arg(long, value_enum, value_name = "HOW")]
    pub(crate) only: Vec<Only>,

    /// On a fleet: follow the run until it finishes, and exit with its code
    #[arg(long)]
    pub(crate) watch: bool,

    /// On this machine: how many steps run at the same time [default: number of cores]
    #[arg(long, env = "LONGSHORE_SLOTS", value_parser = clap::value_parser!(u32).range(1..=SLOTS_MAX))]
    pub(crate) slots: Option<u32>,

    /// On this machine: address of the Docker Engine [default: the one that the docker command uses]
    #[arg(long, env = "LONGSHORE_DOCKER", value_name = "ADDRESS")]
    pub(crate) docker: Option<String>,

    #[command(flatten)]
    pub(crate) grants: GrantArgs,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

/// How a step that did not pass ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Only {
    /// Failed by its own fault, which includes timing out and running out of memory
    Failed,
    /// Failed because of the infrastructure, or a row that declared itself unscored
    Infra,
    /// Skipped or cancelled
    Missing,
}

#[derive(Args, Debug)]
pub(crate) struct RepeatArgs {
    /// The run: its id, its short id, its commit, or `last`
    #[arg(default_value = "last")]
    pub(crate) run: String,
    /// Follow the new run until it finishes, and exit with its code
    #[arg(long)]
    pub(crate) watch: bool,
    /// Pull images again, run cached steps too, and replace their results
    #[arg(long)]
    pub(crate) no_cache: bool,
    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Args, Debug)]
pub(crate) struct ApproveArgs {
    /// The run: its id, its short id, its commit, or `last`
    pub(crate) run: String,
    /// The step, all instances of this matrix step, or the steps that match a pattern with * and ?
    pub(crate) step: String,
    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Args, Debug)]
pub(crate) struct CancelArgs {
    /// The run: its id, its short id, its commit, or `last`
    pub(crate) run: String,

    /// Cancel only this step, all instances of this matrix step, or the steps that match a pattern with * and ?
    pub(crate) step: Option<String>,

    #[command(flatten)]
    pub(crate) remote: Remote,
}
