//! `longshore gc`: deletes old runs, and data that nothing refers to any more.

use super::here;
use crate::cli::{GcArgs, Output};
use crate::failure::Failure;
use crate::render::format::{bytes, counted, local_time};
use crate::render::style::Style;
use crate::render::table::Table;
use crate::render::{json, screen};
use crate::runs::Runs;
use crate::state_dir::Collected;

pub(super) async fn run(args: &GcArgs, output: Output) -> Result<u8, Failure> {
    let collected = match Runs::open(&args.of.remote)? {
        Runs::OnFleet(client) => {
            if args.keep.keep.or(args.keep.keep_bytes).is_some() {
                screen::note("longshore: on a fleet, only the coordinator's own --keep and --keep-bytes count");
            }
            Collected { garbage: client.gc(args.dry_run).await?, ..Collected::default() }
        }
        Runs::OnThisMachine(state) => here::gc(&state, args).await?,
    };
    if collected.held_by_up > 0 {
        let runs = counted(collected.held_by_up as u64, "run");
        screen::note(&format!(
            "longshore: `longshore up` keeps {runs} by its own limits; the limits given here apply once it has stopped"
        ));
    }
    let text = match output {
        Output::Json => json::line_with("gc", &collected, "dry_run", args.dry_run),
        Output::Text => text(&collected, if args.dry_run { "would delete" } else { "deleted" }),
    };
    screen::print(text.as_bytes())?;
    Ok(0)
}

fn text(Collected { garbage, caches, built_images, interrupted, .. }: &Collected, verb: &str) -> String {
    let mut table = Table::new(["run", "name", "submitted", "cleanup"]);
    let runs: Vec<_> =
        garbage.runs.iter().map(|run| (run, verb)).chain(garbage.pinned.iter().map(|run| (run, "pinned"))).collect();
    for (run, what) in &runs {
        table.row([
            Style::detect().run_id(run.run),
            run.name.clone(),
            local_time(run.submitted_at_ms),
            (*what).to_owned(),
        ]);
    }
    let table = if runs.is_empty() { String::new() } else { table.render() + "\n" };
    let mut parts = Vec::new();
    if garbage.bytes > 0 {
        parts.push(format!(
            "{} and {} ({})",
            counted(garbage.runs.len() as u64 + garbage.more_runs, "run"),
            counted(garbage.blobs, "blob"),
            bytes(garbage.bytes)
        ));
    }
    if !garbage.snapshots.is_empty() {
        let size = bytes(garbage.snapshots.values().filter_map(|snapshot| snapshot.bytes).sum());
        let all = garbage.snapshots.len() as u64 + garbage.more_snapshots;
        let least = garbage.more_snapshots > 0;
        parts.push(format!("{} ({}{size})", counted(all, "snapshot"), if least { "more than " } else { "" }));
    }
    for (names, noun) in [(caches, "cache"), (built_images, "built image")] {
        if !names.is_empty() {
            parts.push(counted(names.len() as u64, noun));
        }
    }
    if !interrupted.is_empty() {
        parts.push(format!("the containers of {}", counted(interrupted.len() as u64, "interrupted run")));
    }
    if !garbage.workers.is_empty() {
        parts.push(format!("the queues of {}", counted(garbage.workers.len() as u64, "lost worker")));
    }
    if parts.is_empty() {
        format!("{table}nothing to delete\n")
    } else {
        format!("{table}{verb} {}\n", parts.join(", "))
    }
}
