//! `longshore approve RUN STEP`: approves steps of a fleet's run that are waiting for approval.

use super::step_name::or_no_such_step;
use crate::cli::{ApproveArgs, Output};
use crate::failure::Failure;
use crate::render::{json, screen};
use crate::runs::{self, Runs};

pub(super) async fn run(args: &ApproveArgs, output: Output) -> Result<u8, Failure> {
    let (runs, run) = runs::find(&args.remote, &args.run).await?;
    let Runs::OnFleet(client) = runs else {
        let run = run.short();
        let hint = format!("give `--approve` to `longshore run`, or to `longshore retry {run}`");
        return Err(Failure::input(format!("run {run} is not on a running fleet")).hint(hint));
    };
    for step in or_no_such_step(client.approve_steps(run, &args.step).await, &client, run, &args.step).await? {
        match output {
            Output::Json => json::print("step", &step)?,
            Output::Text => screen::print(format!("{} is approved\n", step.step).as_bytes())?,
        }
    }
    Ok(0)
}
