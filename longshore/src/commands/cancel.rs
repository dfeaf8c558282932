//! `longshore cancel RUN [STEP]`: cancels a fleet's run, or some of its steps.

use longshore_client::Client;
use longshore_core::view::StepView;
use longshore_protocol::RunId;

use super::step_name::or_no_such_step;
use crate::cli::{CancelArgs, Output};
use crate::failure::Failure;
use crate::render::format::outcome_text;
use crate::render::style::Style;
use crate::render::{json, screen};
use crate::runs;

pub(super) async fn run(args: &CancelArgs, output: Output) -> Result<u8, Failure> {
    let (client, run) = runs::find_on_fleet(&args.remote, &args.run).await?;
    match &args.step {
        None => cancel_run(&client, run, output).await?,
        Some(step) => cancel_steps(&client, run, step, output).await?,
    }
    Ok(0)
}

async fn cancel_run(client: &Client, run: RunId, output: Output) -> Result<(), Failure> {
    client.cancel(run).await?;
    // Read the run's state instead of assuming that it is cancelled, because a run that had already finished keeps its
    // outcome.
    let summary = client.run(run).await?.summary;
    let id = Style::detect().run_id(run);
    let text = match (output, summary.outcome) {
        (Output::Json, _) => json::run(&summary),
        (Output::Text, Some(outcome)) => format!("{id} is settled: {outcome}\n"),
        (Output::Text, None) => format!("{id} is being cancelled\n"),
    };
    Ok(screen::print(text.as_bytes())?)
}

async fn cancel_steps(client: &Client, run: RunId, wanted: &str, output: Output) -> Result<(), Failure> {
    let steps = or_no_such_step(client.cancel_steps(run, wanted).await, client, run, wanted).await?;
    let text = match output {
        Output::Json => json::lines("step", &steps),
        Output::Text => steps.iter().map(|step| state(step) + "\n").collect(),
    };
    Ok(screen::print(text.as_bytes())?)
}

fn state(step: &StepView) -> String {
    let name = &step.step;
    match &step.outcome {
        Some(outcome) => format!("{name} is settled: {}", outcome_text(outcome)),
        None => format!("{name} is being cancelled"),
    }
}
