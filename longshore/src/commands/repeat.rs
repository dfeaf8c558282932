//! `longshore repeat RUN`: submits a fleet's run again, as a new run.

use longshore_protocol::RunId;

use super::submit::watch_or_print;
use crate::cli::{Output, RepeatArgs};
use crate::failure::Failure;
use crate::runs::{self, Runs};

pub(super) async fn run(args: &RepeatArgs, output: Output) -> Result<u8, Failure> {
    let (runs, old) = runs::find(&args.remote, &args.run).await?;
    let Runs::OnFleet(client) = runs else {
        let hint = "run its file again with `longshore run`";
        return Err(Failure::input(format!("run {old} is not on a running fleet")).hint(hint));
    };
    let new = RunId::new();
    client.repeat(old, new, args.no_cache).await?;
    watch_or_print(&client, new, args.watch, output).await
}
