//! `longshore workers`: lists a fleet's workers.

use longshore_core::view::{WorkerState, WorkerView};
use longshore_protocol::DatasetName;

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
    let has_datasets = workers.iter().any(|worker| !worker.datasets.is_empty());
    if has_datasets {
        table = table.left(["data sets"]);
    }
    for worker in workers {
        let datasets = worker.datasets.iter().map(DatasetName::as_str).collect::<Vec<_>>().join(" ");
        let cells = [
            worker.worker.to_string(),
            worker.host.clone(),
            worker.pool.to_string(),
            state(worker, style),
            format!("{}/{}", worker.slots_free, worker.slots),
            worker.snapshots.to_string(),
            worker.parked.to_string(),
            worker.disk_free_bytes.map_or_default(bytes),
            worker.version.clone(),
        ];
        table.row(cells.into_iter().chain(has_datasets.then_some(datasets)).collect::<Vec<_>>());
    }
    table.render()
}

fn state(worker: &WorkerView, style: Style) -> String {
    let (colour, text) = match (worker.state(), worker.running, worker.sandboxes) {
        (WorkerState::Left, ..) => (Colour::Dim, "left".to_owned()),
        (WorkerState::TokenRefused, ..) => (Colour::Red, "token refused".to_owned()),
        (WorkerState::DiskFull, ..) => (Colour::Yellow, "disk nearly full".to_owned()),
        // Older coordinators do not say what a worker runs.
        (WorkerState::Draining | WorkerState::Drained, None, _) => (Colour::Yellow, "draining".to_owned()),
        (WorkerState::Drained, ..) => (Colour::Yellow, "drained".to_owned()),
        (WorkerState::Draining, Some(0), Some(count)) => (Colour::Yellow, format!("draining, sandboxes: {count}")),
        (WorkerState::Draining, Some(steps), _) => {
            (Colour::Yellow, format!("draining, {} left", counted(steps.into(), "step")))
        }
        (WorkerState::Alive, ..) => (Colour::Green, "alive".to_owned()),
        // Print the ticks as seconds, because the coordinator's clock ticks once per second (P8).
        (WorkerState::Lost, ..) => (Colour::Red, format!("lost, silent for {} s", worker.silent_ticks)),
    };
    style.paint(colour, &text)
}
