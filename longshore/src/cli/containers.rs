//! The arguments of `longshore docker` and `longshore images`.

use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use longshore_pipeline::size_bytes;
use longshore_protocol::PoolName;

use super::Remote;

#[derive(Args, Debug)]
pub(crate) struct DockerApiArgs {
    /// Run containers that ask for this capability without it, instead of refusing them
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(crate) ignore_cap: Vec<String>,

    /// Run containers that ask for the network `host` in their own network, instead of refusing them
    #[arg(long)]
    pub(crate) ignore_host_network: bool,

    /// Let containers mount this directory, besides the working directory and TMPDIR (repeatable)
    #[arg(long, value_name = "DIR")]
    pub(crate) allow_mount: Vec<PathBuf>,

    /// What a container with a network can reach: none, internet, or these hosts
    #[arg(long, value_name = "HOST,...", value_delimiter = ',', default_value = "internet")]
    pub(crate) network: Vec<String>,

    /// Memory to reserve for a container without a limit; it can use up to the pool's maximum
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = size_bytes)]
    pub(crate) reserve: u64,

    /// Run in this pool instead of the coordinator's pool for sandboxes
    #[arg(long)]
    pub(crate) pool: Option<PoolName>,

    /// Serve only while this command runs, and point it at the socket; the exit code is the command's
    #[arg(last = true)]
    pub(crate) command: Vec<OsString>,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Args, Debug)]
pub(crate) struct ImagesArgs {
    #[command(subcommand)]
    pub(crate) command: ImagesCommand,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Subcommand, Debug)]
pub(crate) enum ImagesCommand {
    /// Spread images over the hosts ahead of a run; each goes to one host
    Pull {
        /// A file with one image on each line; # begins a comment
        file: PathBuf,

        /// How many images the fleet pulls at once
        #[arg(long, value_name = "COUNT", default_value = "16")]
        parallel: NonZeroUsize,

        /// Use this pool instead of the coordinator's pool for sandboxes
        #[arg(long)]
        pool: Option<PoolName>,
    },
}
