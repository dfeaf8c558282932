//! The flags of the commands that list, pin and delete stored runs and snapshots.

use clap::Args;
use longshore_pipeline::{duration_ms, size_bytes};

use super::Remote;

/// The retention limits for runs on this machine.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct KeepArgs {
    /// On this machine: delete runs that ended this long ago [default: 30d]
    #[arg(long, env = "LONGSHORE_KEEP", value_name = "DURATION", value_parser = duration_ms)]
    pub(crate) keep: Option<u64>,

    /// On this machine: delete the oldest runs when journals, logs, sources and snapshots exceed this size [default:
    /// 10GiB]
    #[arg(long, env = "LONGSHORE_KEEP_BYTES", value_name = "SIZE", value_parser = size_bytes)]
    pub(crate) keep_bytes: Option<u64>,
}

#[derive(Args, Debug)]
pub(crate) struct SnapshotsArgs {
    /// On this machine: address of the Docker Engine [default: the one that the docker command uses]
    #[arg(long, env = "LONGSHORE_DOCKER", value_name = "ADDRESS")]
    pub(crate) docker: Option<String>,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Args, Debug)]
pub(crate) struct GcArgs {
    /// Only print what would be deleted
    #[arg(long)]
    pub(crate) dry_run: bool,

    #[command(flatten)]
    pub(crate) keep: KeepArgs,

    #[command(flatten)]
    pub(crate) of: SnapshotsArgs,
}

#[derive(Args, Debug)]
pub(crate) struct PinArgs {
    /// The run: its id, its short id, its commit, or `last`
    pub(crate) run: String,

    #[command(flatten)]
    pub(crate) remote: Remote,
}
