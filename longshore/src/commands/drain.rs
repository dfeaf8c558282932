//! `longshore drain WORKER`: lets a worker finish its steps and take no more (P30).

use crate::cli::{DrainArgs, Output};
use crate::failure::Failure;
use crate::render::{json, screen};
use crate::runs;

pub(super) async fn run(args: &DrainArgs, output: Output) -> Result<u8, Failure> {
    let (id, draining) = (&args.worker, !args.undo);
    let worker = runs::fleet(&args.remote)?.drain(id, draining).await?;
    if worker.draining != draining {
        return Err(Failure::infra(format!("worker {id} was told, but has not answered yet"))
            .hint("look at `longshore workers`, and try again"));
    }
    let text = match output {
        Output::Json => json::line("worker", &worker),
        Output::Text if draining => format!("worker {id} finishes its steps and takes no more\n"),
        Output::Text => format!("worker {id} takes steps again\n"),
    };
    screen::print(text.as_bytes())?;
    Ok(0)
}
