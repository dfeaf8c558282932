//! `longshore submit FILE`: submits a pipeline to a fleet.

use std::path::Path;

use longshore_client::{Client, ClientError};
use longshore_pipeline::{Pipeline, check_labels, locate};
use longshore_protocol::RunId;
use serde_json::json;

use crate::cli::{Output, SubmitArgs};
use crate::failure::Failure;
use crate::follow::{Host, follow};
use crate::pipeline_file::Read;
use crate::render::{json, screen};
use crate::signals::Interrupts;
use crate::{pipeline_file, runs};

pub(super) async fn run(args: SubmitArgs, output: Output) -> Result<u8, Failure> {
    let run = args.run_id.unwrap_or_default();
    let Read { pipeline, file, text, dir } = pipeline_file::read(&args.pipeline, Some(run), args.name.as_deref())?;
    let pipeline = labelled(Pipeline { no_cache: args.no_cache, ..pipeline }, &args.label)?;
    let client = runs::fleet(&args.remote)?;
    let pipeline = pipeline_file::prepare(pipeline, &dir, &client.url_of("")).await?.upload(&client).await?;
    match client.submit(run, &pipeline).await {
        Err(ClientError::Breaches { breaches, .. }) => {
            return Err(locate(&file.display().to_string(), &text, &breaches).into());
        }
        submitted => submitted?,
    }
    watch_or_print(&client, run, args.watch, output).await
}

/// Follows a new run, or prints its id.
pub(super) async fn watch_or_print(client: &Client, run: RunId, watch: bool, output: Output) -> Result<u8, Failure> {
    if watch || !screen::is_read_as_one() {
        print_link(client, run, output);
    }
    if watch {
        return follow(run, Host::Fleet(client), None, output, &mut Interrupts::catch()?).await;
    }
    match output {
        Output::Text => screen::print(format!("{run}\n").as_bytes())?,
        Output::Json => json::print("submitted", &json!({ "run": run }))?,
    }
    Ok(0)
}

/// Prints the address of the run's page on stderr, because scripts read the id from stdout.
pub(super) fn print_link(client: &Client, run: RunId, output: Output) {
    if output == Output::Text {
        screen::note(&format!("longshore: {}", client.url_of(&format!("/runs/{run}"))));
    }
}

pub(super) fn labelled(pipeline: Pipeline, labels: &[(String, String)]) -> Result<Pipeline, Failure> {
    let pipeline = Pipeline { labels: labels.iter().cloned().collect(), ..pipeline };
    check_labels(&pipeline.labels).map_err(|reason| Failure::input(format!("--label: {reason}")))?;
    Ok(pipeline)
}

/// Uploads a pipeline's sources and data rows, and submits the pipeline. Its paths are relative to `dir`.
pub(super) async fn send(client: &Client, run: RunId, pipeline: Pipeline, dir: &Path) -> Result<(), Failure> {
    let pipeline = pipeline_file::prepare(pipeline, dir, &client.url_of("")).await?.upload(client).await?;
    Ok(client.submit(run, &pipeline).await?)
}
