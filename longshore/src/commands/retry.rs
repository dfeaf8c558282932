//! `longshore retry RUN`: retries the steps and rows of a run that did not pass, or resumes an interrupted run.

use longshore_client::Client;
use longshore_client::feed::Baseline;
use longshore_core::journal::NotPassed;
use longshore_core::view::RunSummary;
use longshore_protocol::RunId;

use super::here;
use super::step_name::or_no_such_step;
use crate::cli::{Only, Output, RetryArgs};
use crate::failure::Failure;
use crate::follow::{Host, follow};
use crate::render::format::{counted, counted_rows};
use crate::render::rows::members;
use crate::render::style::Style;
use crate::render::{json, screen};
use crate::runs::{self, Runs};
use crate::signals::Interrupts;

pub(super) async fn run(args: RetryArgs, output: Output) -> Result<u8, Failure> {
    let (runs, run) = runs::find(&args.remote, &args.run).await?;
    let client = runs.client(run)?;
    match runs {
        Runs::OnFleet(_) => retry_on_fleet(&client, run, &args, output).await,
        Runs::OnThisMachine(state) => Box::pin(here::retry(state, run, &client, &args, output)).await,
    }
}

pub(super) async fn retry(client: &Client, run: RunId, args: &RetryArgs) -> Result<RunSummary, Failure> {
    let missed = |only: &Only| match only {
        Only::Failed => NotPassed::Failed,
        Only::Infra => NotPassed::Infra,
        Only::Missing => NotPassed::NotRun,
    };
    let answer = client.retry(run, args.step.as_deref(), args.only.iter().map(missed).collect()).await;
    match &args.step {
        Some(step) => or_no_such_step(answer, client, run, step).await,
        None => Ok(answer?),
    }
}

async fn retry_on_fleet(client: &Client, run: RunId, args: &RetryArgs, output: Output) -> Result<u8, Failure> {
    let baseline = Baseline::now(client, run).await?;
    let summary = retry(client, run, args).await?;
    if args.watch {
        let baseline = baseline.without_retried(&client.run(run).await?);
        return follow(run, Host::Fleet(client), Some(baseline), output, &mut Interrupts::catch()?).await;
    }
    let text = match output {
        Output::Json => json::run(&summary),
        Output::Text => {
            let steps = counted(u64::from(summary.steps - summary.steps_settled), "step");
            let left = members(&client.run(run).await?).map(|(_, rows)| rows.left).max().filter(|left| *left > 0);
            let rows = left.map_or_default(|left| format!(" with {}", counted_rows(left)));
            let id = Style::detect().run_id(run);
            format!("{id} retries {steps}{rows}; follow it with `longshore watch {}`\n", run.short())
        }
    };
    screen::print(text.as_bytes())?;
    Ok(0)
}
