//! `longshore run FILE`: runs a pipeline on this machine.

use std::path::Path;

use longshore_pipeline::Pipeline;
use longshore_protocol::RunId;

use crate::cli::{HereArgs, Output, RunArgs};
use crate::embedded::retention::{Cleanup, Scope};
use crate::embedded::{Embedded, Session, Settings, find_engine};
use crate::failure::{EXIT_CANCELLED, Failure};
use crate::follow::{Host, close, follow};
use crate::pipeline_file::{self, Prepared, Read};
use crate::render::screen;
use crate::signals::Interrupts;
use crate::state_dir::StateDir;

pub(crate) async fn run(args: RunArgs, output: Output) -> Result<u8, Failure> {
    let run = RunId::new();
    let Read { pipeline, dir, .. } = pipeline_file::read(&args.pipeline, Some(run), args.name.as_deref())?;
    let pipeline = Pipeline { no_cache: args.no_cache, ..pipeline };
    run_pipeline(run, pipeline, &dir, &args.here, output).await
}

/// Runs a pipeline whose sources are relative to `dir`, and returns the exit code.
pub(crate) async fn run_pipeline(
    run: RunId,
    pipeline: Pipeline,
    dir: &Path,
    args: &HereArgs,
    output: Output,
) -> Result<u8, Failure> {
    let settings = Settings::new(args.slots, &args.grants, &pipeline)?;
    // Find the Docker Engine and pack the sources concurrently. Both may take a while, and neither leaves anything
    // behind if the other one fails.
    let (found, prepared) =
        tokio::join!(find_engine(args.docker.as_deref()), pipeline_file::prepare(pipeline, dir, "run"));
    let prepared = prepared?;
    let found = found?;
    let state = StateDir::open()?;
    let mut interrupts = Interrupts::catch()?;
    let session = Session::first(&state, run, &prepared.pipeline, &found.info.id)?;
    let mut embedded = Embedded::start(state.clone(), run, session, found, settings).await?;
    let done = submit_and_follow(&mut embedded, run, prepared, output, &mut interrupts).await;
    close(embedded, &mut interrupts).await;
    if !matches!(done, Ok(EXIT_CANCELLED)) {
        let scope = Scope::OfRun { spared: run };
        let cleanup = Cleanup { state: &state, keep: args.keep, docker: args.docker.as_deref(), scope };
        tokio::select! {
            () = cleanup.collect_if_due() => {}
            () = interrupts.next() => {}
        }
    }
    done
}

async fn submit_and_follow(
    embedded: &mut Embedded,
    run: RunId,
    prepared: Prepared,
    output: Output,
    interrupts: &mut Interrupts,
) -> Result<u8, Failure> {
    let client = embedded.client().clone();
    let pipeline = tokio::select! {
        () = interrupts.next() => {
            screen::note("longshore: cancelled; nothing was submitted");
            return Ok(EXIT_CANCELLED);
        }
        pipeline = prepared.upload(&client) => pipeline?,
    };
    client.submit(run, &pipeline).await?;
    follow(run, Host::Here(embedded), None, output, interrupts).await
}
