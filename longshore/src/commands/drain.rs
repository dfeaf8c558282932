//! `longshore drain WORKER`: lets a worker finish its steps and take no more (P30).

use std::time::Duration;

use longshore_client::{Client, ClientError};
use longshore_core::view::WorkerView;
use longshore_protocol::WorkerId;

use crate::cli::{DrainArgs, Output};
use crate::failure::Failure;
use crate::render::{json, screen};
use crate::runs;

/// The polling interval. The list of workers does not change more often than this.
const ASK_EVERY: Duration = Duration::from_secs(1);

pub(super) async fn run(args: &DrainArgs, output: Output) -> Result<u8, Failure> {
    let id = &args.worker;
    let draining = !args.undo;
    let client = runs::fleet(&args.remote)?;
    let mut worker = client.drain(&find_worker(&client, id).await?, draining).await?;
    if worker.draining != draining && worker.left {
        return Err(Failure::infra(format!("worker {id} has left, so it cannot answer"))
            .hint("it runs no steps now; try again when it has been started"));
    }
    if worker.draining != draining {
        return Err(Failure::infra(format!("the request was sent, but worker {id} has not answered yet"))
            .hint("look at `longshore workers`, and try again"));
    }
    if args.wait {
        worker = until_drained(&client, worker).await?;
    }
    let text = match output {
        Output::Json => json::line("worker", &worker),
        Output::Text if args.wait => format!("worker {id} is drained\n"),
        Output::Text if draining => format!("worker {id} finishes its steps and takes no more\n"),
        Output::Text => format!("worker {id} takes steps again\n"),
    };
    screen::print(text.as_bytes())?;
    Ok(0)
}

/// Finds a worker by its id, or else by its host's name, which is what other commands print.
async fn find_worker(client: &Client, name: &str) -> Result<WorkerId, Failure> {
    // A token may have the right to drain a worker without the right to list workers.
    let workers = client.workers().await.unwrap_or_default();
    let is_id = workers.iter().any(|worker| worker.worker.as_str() == name);
    let of_host = || workers.iter().filter(|worker| !is_id && worker.alive && worker.host == name);
    let have_all_left = of_host().all(|worker| worker.left);
    let on_host: Vec<&WorkerId> = of_host().filter(|it| have_all_left || !it.left).map(|it| &it.worker).collect();
    match on_host[..] {
        [] => name
            .parse()
            .map_err(|_| Failure::input(format!("there is no worker {name:?}")).hint("`longshore workers` lists them")),
        [only] => Ok(only.clone()),
        _ => {
            let ids: Vec<&str> = on_host.iter().map(|id| id.as_str()).collect();
            Err(Failure::input(format!("{name} has {} workers", ids.len()))
                .hint(format!("give the id of one: {}", ids.join(", "))))
        }
    }
}

async fn until_drained(client: &Client, mut worker: WorkerView) -> Result<WorkerView, Failure> {
    let id = worker.worker.clone();
    loop {
        match worker.running {
            None => return Err(ClientError::TooOld { what: "how many steps a worker runs" }.into()),
            Some(0) if worker.left && worker.sandboxes.is_none() => return Ok(worker),
            Some(0) if worker.left && !worker.alive => {
                return Err(Failure::infra(format!("worker {id} has left, and its sandboxes may still run")));
            }
            Some(_) if !worker.alive => {
                return Err(Failure::infra(format!("worker {id} was lost, and its commands may still run")));
            }
            Some(0) if worker.draining && worker.sandboxes.is_none() => return Ok(worker),
            // The worker is not known to be drained yet, so keep waiting. After a change of leader, even a drained
            // worker ends up here until its next heartbeat.
            Some(_) => tokio::time::sleep(ASK_EVERY).await,
        }
        match client.workers().await {
            Ok(all) => worker = all.into_iter().find(|other| other.worker == id).unwrap_or(worker),
            Err(error) if error.is_transient() => tracing::warn!(%error, "cannot list the workers; retrying"),
            Err(error) => return Err(error.into()),
        }
    }
}
