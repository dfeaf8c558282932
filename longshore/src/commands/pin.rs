//! `longshore pin RUN`, `longshore unpin RUN`: protects a run from deletion, or removes the protection.

use longshore_storage::history::Owner;
use serde_json::json;

use crate::cli::{Output, PinArgs};
use crate::failure::Failure;
use crate::render::style::Style;
use crate::render::{json, screen};
use crate::runs::{self, Runs};
use crate::state_dir::unusable;

pub(super) async fn run(args: &PinArgs, pinned: bool, output: Output) -> Result<u8, Failure> {
    let (runs, run) = runs::find(&args.remote, &args.run).await?;
    let client = runs.client(run)?;
    match &runs {
        Runs::OnFleet(_) => client.pin(run, pinned).await?,
        Runs::OnThisMachine(state) => {
            if state.history().owner(run) == Owner::Up {
                client.run(run).await?; // it may not exist
            }
            let _lock = state.up().lock_for(run).await?;
            state.history().pin(run, pinned).map_err(|error| unusable(state.root(), &error))?;
        }
    }
    let id = Style::detect().run_id(run);
    match output {
        Output::Text => screen::print(format!("run {id} is {}pinned\n", if pinned { "" } else { "not " }).as_bytes())?,
        Output::Json => json::print("pin", &json!({ "run": run, "pinned": pinned }))?,
    }
    Ok(0)
}
