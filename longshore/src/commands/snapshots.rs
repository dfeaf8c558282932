//! `longshore snapshots`: lists the snapshots on a fleet's hosts, or on this machine.

use std::cmp::Reverse;

use longshore_wire::retention::ListedSnapshot;
use longshore_wire::workers::Hosts;

use super::here;
use crate::cli::{Output, SnapshotsArgs};
use crate::failure::Failure;
use crate::render::format::{bytes, counted};
use crate::render::style::Style;
use crate::render::table::Table;
use crate::render::{json, screen};
use crate::runs::Runs;

pub(super) async fn run(args: &SnapshotsArgs, output: Output) -> Result<u8, Failure> {
    let runs = Runs::open(&args.remote)?;
    let mut snapshots = match &runs {
        Runs::OnFleet(client) => client.snapshots().await?,
        Runs::OnThisMachine(state) => here::snapshots(state, args.docker.as_deref()).await?,
    };
    snapshots.sort_by_key(|snapshot| Reverse(snapshot.kept_by.as_ref().map(|kept| kept.run)));
    let text = match output {
        Output::Json => json::lines("snapshot", &snapshots),
        Output::Text if snapshots.is_empty() => "no snapshots\n".to_owned(),
        Output::Text => table(&snapshots, &runs.hosts().await, Style::detect()),
    };
    screen::print(text.as_bytes())?;
    Ok(0)
}

fn table(snapshots: &[ListedSnapshot], hosts: &Hosts, style: Style) -> String {
    let mut table = Table::new(["last run", "step"]).right(["size"]).left(["state", "on", "image"]);
    for ListedSnapshot { view, kept_by } in snapshots {
        let kept = kept_by.as_ref();
        let state = match (view.needed, view.snapshot.is_cached()) {
            (true, _) => "in use",
            (false, true) => "cached",
            (false, false) => "kept",
        };
        let on = match &view.workers[..] {
            [] => "this machine".to_owned(),
            [worker] => hosts.name(worker.as_str()).to_owned(),
            workers => counted(workers.len() as u64, "worker"),
        };
        table.row([
            kept.map_or_default(|kept| style.run_id(kept.run)),
            kept.and_then(|kept| kept.step.as_ref()).map_or_default(ToString::to_string),
            kept.and_then(|kept| kept.bytes).map_or_default(bytes),
            state.to_owned(),
            on,
            view.snapshot.to_string(),
        ]);
    }
    table.render()
}
