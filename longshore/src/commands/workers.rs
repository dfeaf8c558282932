//! `longshore workers`: lists a fleet's workers.

use longshore_core::view::WorkerView;

use crate::cli::{Output, Remote};
use crate::failure::Failure;
use crate::render::format::{bytes, counted};
use crate::render::style::{Colour, Style};
use crate::render::table::Table;
use crate::render::{json, screen};
use crate::runs;

pub(super) async fn run(remote: &Remote, output: Output) -> Result<u8, Failure> {
    let workers = runs::fleet(remote)?.workers().await?;
    let text = match output {
        Output::Json => json::lines("worker", &workers),
        Output::Text if workers.is_empty() => "no workers yet; start one with `longshore worker`\n".to_owned(),
        Output::Text => table(&workers, Style::detect()),
    };
    screen::print(text.as_bytes())?;
    Ok(0)
}

fn table(workers: &[WorkerView], style: Style) -> String {
    let mut table = Table::new(["worker", "host", "pool", "state"])
        .right(["free", "snapshots", "parked", "disk free"])
        .left(["version"]);
    for worker in workers {
        let state = if worker.left {
            style.paint(Colour::Dim, "left")
        } else if worker.alive && worker.token_refused {
            style.paint(Colour::Red, "token refused")
        } else if worker.alive && worker.disk_full {
            style.paint(Colour::Yellow, "disk nearly full")
        } else if worker.alive && worker.draining {
            let state = match worker.running {
                Some(0) => worker
                    .sandboxes
                    .map_or_else(|| "drained".to_owned(), |count| format!("draining, sandboxes: {count}")),
                Some(steps) => format!("draining, {} left", counted(steps.into(), "step")),
                None => "draining".to_owned(),
            };
            style.paint(Colour::Yellow, &state)
        } else if worker.alive {
            style.paint(Colour::Green, "alive")
        } else {
            // Print the ticks as seconds, because the coordinator's clock ticks once per second (P8).
            style.paint(Colour::Red, &format!("lost, silent for {} s", worker.silent_ticks))
        };
        table.row([
            worker.worker.to_string(),
            worker.host.clone(),
            worker.pool.to_string(),
            state,
            format!("{}/{}", worker.slots_free, worker.slots),
            worker.snapshots.to_string(),
            worker.parked.to_string(),
            worker.disk_free_bytes.map_or_default(bytes),
            worker.version.clone(),
        ]);
    }
    table.render()
}
