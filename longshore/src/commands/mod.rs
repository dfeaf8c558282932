//! The CLI's subcommands, each in its own module.

mod approve;
mod attend;
mod audit;
mod backup;
mod batch;
mod cancel;
mod completion;
mod coordinator;
mod debug;
mod doctor;
mod drain;
mod gc;
mod get;
mod health;
#[cfg(has_worker)]
mod here;
mod init;
pub(crate) mod log_tail;
mod login;
mod logs;
mod ls;
mod pin;
mod plan;
mod policy;
mod repeat;
mod replay;
mod repo;
mod results;
mod retry;
mod row_name;
mod sandbox;
mod schema;
mod secret;
mod show;
mod snapshots;
mod step_name;
mod submit;
mod token;
mod watch;
mod webhook;
mod why;
mod workers;

use crate::cli::{Cli, Command};
use crate::failure::Failure;
#[cfg(not(has_worker))]
use crate::no_worker::here;

/// Runs a command and returns its exit code. Commands that follow a run return the code for the run's outcome.
pub(crate) async fn run(cli: Cli) -> Result<u8, Failure> {
    let output = cli.output;
    match cli.command {
        Command::Init(args) => init::run(&args, output),
        Command::Completion(args) => completion::run(&args),
        Command::Login(args) => login::login(args, output).await,
        Command::Logout => login::logout(output),
        Command::Webhook(args) => webhook::run(args, output).await,
        Command::Run(args) => Box::pin(here::run(args, output)).await,
        Command::Batch(args) => Box::pin(batch::run(*args, output)).await,
        Command::Up(args) => Box::pin(here::up(args, output)).await,
        Command::Plan(args) => plan::run(&args, output),
        Command::Schema => schema::run(),
        Command::Submit(args) => submit::run(args, output).await,
        Command::Watch(args) => watch::run(&args, output).await,
        Command::Logs(args) => logs::run(args, output).await,
        Command::Show(args) => show::run(&args, output).await,
        Command::Results(args) => results::run(&args, output).await,
        Command::Get(args) => get::run(&args, output).await,
        Command::Ls(args) => ls::run(&args, output).await,
        Command::Why(args) => why::run(&args, output).await,
        Command::Debug(args) => Box::pin(debug::run(args)).await,
        Command::Repo(args) => Box::pin(repo::run(args, output)).await,
        Command::Sandbox(args) => Box::pin(sandbox::run(args, output)).await,
        Command::Docker(args) => Box::pin(here::docker(args, output)).await,
        Command::Images(args) => Box::pin(here::images(args, output)).await,
        Command::Retry(args) => Box::pin(retry::run(args, output)).await,
        Command::Repeat(args) => Box::pin(repeat::run(&args, output)).await,
        Command::Approve(args) => approve::run(&args, output).await,
        Command::Cancel(args) => cancel::run(&args, output).await,
        Command::Replay(args) => replay::run(&args, output).await,
        Command::Secret(args) => secret::run(&args, output).await,
        Command::Workers(args) => workers::run(&args, output).await,
        Command::Drain(args) => drain::run(&args, output).await,
        Command::Token(args) => token::run(args, output).await,
        Command::Policy(args) => policy::run(args, output).await,
        Command::Audit(args) => audit::run(&args, output).await,
        Command::Snapshots(args) => Box::pin(snapshots::run(&args, output)).await,
        Command::Gc(args) => Box::pin(gc::run(&args, output)).await,
        Command::Pin(args) => pin::run(&args, true, output).await,
        Command::Unpin(args) => pin::run(&args, false, output).await,
        Command::Doctor(args) => Box::pin(doctor::run(&args, output)).await,
        Command::Health(args) => health::run(&args, output).await,
        Command::Backup(args) => Box::pin(backup::backup(&args, output)).await,
        Command::Restore(args) => Box::pin(backup::restore(&args, output)).await,
        Command::Coordinator(args) => Box::pin(coordinator::run(args)).await,
        Command::Worker(args) => Box::pin(here::worker(args)).await,
    }
}
