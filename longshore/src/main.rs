//! `longshore`, the one binary: parses the command line, builds what the command needs, and runs it.
//!
//! From top to bottom:
//! - [`cli`] is the command line, [`commands`] has a file for each command.
//! - [`follow`] shows a run until it is settled.
//! - [`embedded`] is the coordinator and the worker of `longshore run` and `up`, over the [`state_dir`].
//! - [`daemon`] is what `longshore coordinator` and `longshore worker` share.
//! - [`runs`] finds runs on a fleet or in the state directory.
//! - [`pipeline_file`] reads a pipeline in its [`checkout`], and has its sources packed. [`default_pipeline`] finds
//!   the file if the user names none.
//! - [`secrets`] reads the values of secrets, [`outputs`] unpacks the steps' output files.
//! - [`render`] prints, for people or as JSON. [`terminal`] hands the user's terminal to a debug session.
//!
//! All requests to a coordinator go through [`longshore_client`], even if the coordinator runs in this process.
//!
//! The program is also built without its worker, for systems other than Linux. `no_worker` then stands in for the
//! modules that need one.

#![cfg_attr(not(has_worker), allow(dead_code, unused_imports, reason = "the worker's commands use the rest"))]

mod approvals;
mod checkout;
mod cli;
mod commands;
mod daemon;
mod default_pipeline;
#[cfg(has_worker)]
mod embedded;
mod failure;
mod follow;
mod logging;
#[cfg(not(has_worker))]
mod no_worker;
mod outputs;
mod pipeline_file;
mod render;
mod runs;
mod secrets;
mod signals;
mod state_dir;
mod terminal;

use std::process::ExitCode;

use clap::FromArgMatches as _;
use longshore_protocol::version;

use crate::cli::{Cli, Output};
use crate::failure::Failure;
#[cfg(not(has_worker))]
use crate::no_worker::embedded;

fn main() -> ExitCode {
    if let Some(exit_code) = longshore_inputs::rows::decode_parquet_if_asked() {
        return exit_code;
    }
    if let Some(commit) = option_env!("BUILT_FROM_COMMIT") {
        version::set_commit(commit);
    }
    let cli = Cli::from_arg_matches(&cli::command().get_matches()).unwrap_or_else(|error| error.exit());
    let json = cli.output == Output::Json;
    let exit_code = run(cli).unwrap_or_else(|failure| {
        let exit_code = failure.exit_code();
        failure.print(json);
        exit_code
    });
    ExitCode::from(exit_code)
}

fn run(cli: Cli) -> Result<u8, Failure> {
    logging::init(&cli.command)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::infra(format!("cannot start threads: {error}")))?;
    let done = runtime.block_on(commands::run(cli));
    // Shut down without waiting for blocking tasks, because some of them cannot be cancelled, such as a read of stdin.
    runtime.shutdown_background();
    done
}
