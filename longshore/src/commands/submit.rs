//! `longshore submit FILE`: submits a pipeline to a fleet.

use longshore_pipeline::{Pipeline, check_labels};
use serde_json::json;

use crate::cli::{Output, SubmitArgs};
use crate::failure::Failure;
use crate::follow::{Host, follow};
use crate::render::{json, screen};
use crate::signals::Interrupts;
use crate::{pipeline_file, runs};

pub(super) async fn run(args: SubmitArgs, output: Output) -> Result<u8, Failure> {
    let run = args.run_id.unwrap_or_default();
    let pipeline = pipeline_file::read(&args.pipeline, Some(run), args.name.as_deref())?;
    let pipeline = Pipeline { no_cache: args.no_cache, labels: args.label.into_iter().collect(), ..pipeline };
    check_labels(&pipeline.labels).map_err(|reason| Failure::input(format!("--label: {reason}")))?;
    let client = runs::fleet(&args.remote)?;
    let prepared = pipeline_file::prepare(pipeline, &args.pipeline.file).await?;
    let pipeline = prepared.upload(&client).await?;
    client.submit(run, &pipeline).await?;
    if args.watch {
        return follow(run, Host::Fleet(&client), None, output, &mut Interrupts::catch()?).await;
    }
    match output {
        Output::Text => screen::print(format!("{run}\n").as_bytes())?,
        Output::Json => json::print("submitted", &json!({ "run": run }))?,
    }
    Ok(0)
}
