//! Explains for `longshore why` what a step is currently waiting for.

use super::progress::Progress;
use super::timeline::Timeline;
use super::words::{self, counted, list, time};
use crate::view::{LiveStep, Reach, StepPhase, WaitsFor};

/// Sentences about what the step is doing now. Empty once the step is settled. If `present` is `None`, the sentences
/// are based only on the journal.
pub(super) fn now(timeline: &Timeline<'_>, present: Option<&LiveStep>) -> Vec<String> {
    if let (StepPhase::Running, Some(origin)) = (timeline.phase(), timeline.follows) {
        return vec![format!("it waits for the result of {} of run {}", origin.step, origin.run)];
    }
    let mut now = match timeline.phase() {
        StepPhase::Settled => return Vec::new(),
        StepPhase::Waiting => return waiting(timeline, present).into_iter().collect(),
        StepPhase::Running if timeline.has_rows => {
            let waits = present.and_then(|present| present.waits.as_ref());
            let registry = waits.filter(|waits| matches!(waits, WaitsFor::Registry { .. })).and_then(waits_for_turn);
            return vec![registry.unwrap_or_else(|| "its rows are running; `why` explains each of them".to_owned())];
        }
        StepPhase::Queued => queued(timeline, present),
        StepPhase::Preparing | StepPhase::Running => at_worker(timeline, present),
    };
    if timeline.cancelled {
        now.push("it was cancelled: it ends when its worker reports that, or when the worker's lease ends".to_owned());
    }
    now
}

fn waiting(timeline: &Timeline<'_>, present: Option<&LiveStep>) -> Option<String> {
    let missing = timeline.missing_steps();
    if !missing.is_empty() {
        let steps = missing.iter().map(|(name, progress)| format!("{name}, which {}", does(progress)));
        return Some(format!("it waits for {}", list(steps)));
    }
    if timeline.is_asking {
        return Some("it waits for a person's approval".to_owned());
    }
    if let Some(rebuild) = timeline.rebuild_of_parent() {
        return Some(format!("it waits for {rebuild}, which rebuilds the files of its parent"));
    }
    if let Some(reach) = present.and_then(|present| present.reach.as_ref()) {
        return Some(out_of_reach(timeline, reach));
    }
    if let Some(turn) = present.and_then(|present| waits_for_turn(present.waits.as_ref()?)) {
        return Some(turn);
    }
    let until = timeline.backoff_until?;
    let left = present.map(|present| until.saturating_sub(present.now_ms)).filter(|left| *left > 0);
    Some(match left {
        Some(left) => format!("it is retried in {}", time(left)),
        None => "it is retried after its backoff".to_owned(),
    })
}

/// A sentence that explains why a ready step has not been dispatched yet.
fn waits_for_turn(waits: &WaitsFor) -> Option<String> {
    Some(match waits {
        WaitsFor::Group { group, max, held_by, before } => {
            let holders = list(held_by.iter().map(|(run, step)| format!("{step} of run {run}")));
            let holders = if holders.is_empty() { "no step now".to_owned() } else { holders };
            let limit = if *max == 1 { "one step".to_owned() } else { format!("{max} steps") };
            let before = match before {
                0 => String::new(),
                1 => "; one other step goes first".to_owned(),
                n => format!("; {n} other steps go first"),
            };
            format!("it waits for concurrency group {group}, which runs {limit} at a time: {holders}{before}")
        }
        WaitsFor::Run(older) => format!("it waits for the end of run {older}, which is in the same concurrency group"),
        WaitsFor::AbleWorker { pool, lacking } => {
            format!("its pipeline has {lacking}, which the workers of pool {pool} do not know: upgrade one of them")
        }
        WaitsFor::Datasets { pool, names, are_offered } => {
            let names = words::datasets(names);
            if *are_offered {
                format!("a worker of pool {pool} is reading {names}, to find out whether any file has changed")
            } else {
                format!("no worker of pool {pool} has {names}: start one with `--dataset NAME=DIR`")
            }
        }
        WaitsFor::Gpus { pool, wanted, most } => {
            let has = if *most == 0 { "any".to_owned() } else { format!("more than {most}") };
            let wanted = counted(*wanted, "GPU");
            format!("it needs {wanted}, and no worker of pool {pool} has {has}: start one with `--gpus`")
        }
        WaitsFor::Room { size, kept_by: Some(worker) } => {
            format!("it waits for {size}: {} is reserving capacity for it as other steps end", words::worker(worker))
        }
        WaitsFor::Room { size, kept_by: None } => {
            format!(
                "it waits for {size}: the workers that can run it are full, or are reserving capacity for steps \
                 ahead of it"
            )
        }
        WaitsFor::EqualStep(run) => {
            format!("it waits for an equal step of run {run}, whose result it can probably update to its own sources")
        }
        WaitsFor::Transfer => "it waits until a host of its pool has fetched the files that it starts from".to_owned(),
        WaitsFor::Image { reference } => format!("it waits until a worker has found or pulled the image {reference}"),
        WaitsFor::Registry { registry, probe_in_secs } => format!(
            "it waits for the registry {registry}, which limits the rate of pulls (429): one worker tries again in \
             {probe_in_secs} s, and the wait uses up no retries"
        ),
        WaitsFor::Worker { pool } => no_worker(pool.as_str()),
        WaitsFor::Turn { pool, slots: 0, .. } => format!("no worker of pool {pool} accepts steps now"),
        WaitsFor::Turn { pool, slots, waiting, priority, .. } => {
            let others = counted(u32::try_from(waiting.saturating_sub(1)).unwrap_or(u32::MAX), "other step");
            format!(
                "it waits for its turn with {others}, at priority {priority}: the {slots} slots of pool {pool} and their \
                 queues are full"
            )
        }
        WaitsFor::Steps(_)
        | WaitsFor::Approval
        | WaitsFor::Backoff { .. }
        | WaitsFor::Rebuild { .. }
        | WaitsFor::Files { .. }
        | WaitsFor::Claim(_) => return None,
    })
}

fn no_worker(pool: &str) -> String {
    format!("no worker of pool {pool} is alive: start one, or name another pool")
}

/// P20: a sentence that explains that the parent's files exist, but no live worker can use them.
fn out_of_reach(timeline: &Timeline<'_>, Reach { engine, worker, alive }: &Reach) -> String {
    let parent = timeline.parent_name();
    let pool = timeline.pool();
    let worker = words::worker(worker);
    let files = format!("the files of {parent} are on Engine {engine}");
    if *alive {
        format!("{files}; no worker of pool {pool} uses that Engine, and none can rebuild them")
    } else {
        format!(
            "{files}, but {worker} is lost; the step continues when it is back, or when another worker of pool {pool} can \
             rebuild them"
        )
    }
}

fn queued(timeline: &Timeline<'_>, present: Option<&LiveStep>) -> Vec<String> {
    let Some(attempt) = &timeline.attempt else { return Vec::new() };
    let number = attempt.number;
    let queue = words::queue(attempt.queue);
    let pool = timeline.pool();
    let Some(present) = present else {
        return vec![format!("attempt {number} is on {queue}, and no worker has claimed it")];
    };
    let since = time(present.now_ms.saturating_sub(attempt.dispatched_at));
    let position = match present.queue_before {
        Some(0) => ", first in line".to_owned(),
        Some(1) => ", behind one other".to_owned(),
        Some(n) => format!(", behind {n} others"),
        None => String::new(),
    };
    let mut now = vec![format!("attempt {number} has been on {queue} for {since}{position}")];
    now.push(match (present.workers, present.slots_free) {
        (0, _) => no_worker(pool.as_str()),
        (1, 0) => format!("the only worker of pool {pool} has no free slot"),
        (n, 0) => format!("none of the {n} workers of pool {pool} has a free slot"),
        (n, free) => format!("pool {pool} has {} alive, with {} free", counted(n, "worker"), counted(free, "slot")),
    });
    if let Some(ticks) = present.gone_in_ticks {
        now.push(format!(
            "its job left the queue, and no worker has claimed it: in {ticks} s it counts as lost and is dispatched again"
        ));
    }
    now
}

/// Sentences about an attempt that a worker has claimed.
fn at_worker(timeline: &Timeline<'_>, present: Option<&LiveStep>) -> Vec<String> {
    let Some(attempt) = &timeline.attempt else { return Vec::new() };
    let owner = attempt.owner.map_or_default(words::worker);
    let preparing = timeline.phase() == StepPhase::Preparing;
    let does = if preparing { "prepares the container" } else { "runs the command" };
    let mut now = vec![format!("{owner} {does} of attempt {}", attempt.number)];
    if timeline.is_exclusive() && preparing {
        now.push("it is exclusive: its command starts once the coordinator has confirmed that it may (P18)".to_owned());
    }
    let Some(present) = present else { return now };
    if present.needs_room && preparing {
        now.push("it waits there until other steps leave enough memory, CPUs or GPUs".to_owned());
    }
    // Mention a worker's missing heartbeats only once a third of its lease has passed. Heartbeats come every few
    // seconds, so a shorter silence is normal.
    if present.owner_silent_ticks * 3 > present.lease_ticks {
        let left = present.lease_ticks.saturating_sub(present.owner_silent_ticks);
        now.push(format!(
            "{owner} has been silent for {} s: in {left} s its lease ends, and the attempt is lost",
            present.owner_silent_ticks
        ));
    }
    if present.output_full {
        now.push(
            "its output has filled its share of the worker's disk: the command blocks until more is stored".to_owned(),
        );
    }
    now
}

/// Describes what a dependency of the step is doing.
fn does(progress: &Progress<'_>) -> String {
    match (progress.phase, progress.outcome) {
        (StepPhase::Settled, Some(outcome)) => words::ended(outcome),
        (StepPhase::Running, _) => "is running".to_owned(),
        (StepPhase::Preparing, _) => "is being prepared".to_owned(),
        (StepPhase::Queued, _) => "is in a queue".to_owned(),
        (StepPhase::Waiting | StepPhase::Settled, _) => "has not started".to_owned(),
    }
}
