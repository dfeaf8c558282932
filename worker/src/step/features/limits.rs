//! Names the limits that a command has hit, in its log and in its result.

use longshore_engine::layers::DiskUsage;
use longshore_engine::{Engine, Hit};
use longshore_protocol::observed::{LimitHit, LimitKind};
use longshore_protocol::{InfraStage, Outcome};

use crate::limits::Limits;
use crate::state::context::Context;
use crate::step::task::{End, Evidence, Task};

/// A command that has taken a tenth of the free space is to blame for a full disk. Below that, others have filled it.
const FILLER_SHARE_PPM: u32 = 100_000;

/// Reports the limits that the command hit. The outcome changes only if the supervisor killed the command for exceeding
/// a limit.
pub(in crate::step) async fn report(task: &mut Task, hit: Hit, end: End) -> End {
    let all = [
        (hit.memory, LimitKind::Memory, "a process was killed for lack of memory"),
        (hit.cpus, LimitKind::Cpus, "the command was slowed down"),
        (hit.pids, LimitKind::Pids, "the command wanted more processes and threads"),
        (hit.disk, LimitKind::Disk, "the command wrote too much"),
    ];
    let mut limits = Limits::of(&task.job.spec);
    limits.resources.memory_bytes.take_if(|_| hit.host_memory);
    let mut last = None;
    task.observed.hit_host_memory = hit.memory && limits.get(LimitKind::Memory).is_none();
    for (_, kind, what) in all.into_iter().filter(|(is_hit, ..)| *is_hit) {
        let text = match limits.get(kind) {
            Some(limit) => {
                task.observed.limits.push(limit);
                format!("{what}: it hit its limit `{limit}`")
            }
            None => format!("{what}: it hit the limit of its host"),
        };
        task.note(last.insert(text)).await;
    }
    // Keep the outcome unless the supervisor's signal ended the command. The command may have ended by itself, or been
    // stopped, just before the supervisor killed it.
    if !hit.killed || !matches!(end.outcome, Outcome::Signaled { .. }) {
        return end;
    }
    match last.filter(|_| !hit.host_disk) {
        Some(reason) => End { outcome: Outcome::Error { reason }, ..end },
        None => on_full_disk(hit, "the command had nearly filled its host's disk", end),
    }
}

/// The end of a command that a lack of disk space has stopped.
fn on_full_disk(hit: Hit, reason: &str, end: End) -> End {
    let evidence = if hit.disk_share_ppm >= FILLER_SHARE_PPM { Evidence::AgainstCommand } else { Evidence::Outside };
    End { outcome: Outcome::infra(InfraStage::Exec, reason), evidence, ..end }
}

/// Has the fleet retry a step that did not get the memory that it had reserved. Memory beyond that is not promised, so
/// a step that leaks still fails.
pub(in crate::step) fn unless_host_lacked_memory<E: Engine>(
    context: &Context<E>,
    task: &Task,
    hit: Hit,
    peak_bytes: Option<u64>,
    end: End,
) -> End {
    let was_modest = peak_bytes.is_some_and(|peak| context.config.limits.is_below_request(&task.job.spec, peak));
    if !(hit.host_memory && was_modest && end.outcome == Outcome::OomKilled) {
        return end;
    }
    let reason = "the host ran out of memory while the command used less than its `memory`";
    End { outcome: Outcome::infra(InfraStage::Exec, reason), ..end.outside() }
}

/// Turns a failure into an `infra` outcome if the host's disk had no free bytes or inodes, so that the fleet retries
/// the step.
pub(in crate::step) async fn unless_disk_was_full<E: Engine>(
    context: &Context<E>,
    task: &Task,
    hit: Hit,
    end: End,
) -> End {
    if hit.disk || !matches!(end.outcome, Outcome::Failed { .. } | Outcome::Signaled { .. }) {
        return end;
    }
    let was_full = if task.workspace.is_supervised() {
        hit.host_disk
    } else {
        context.engine.disk_usage().await.ok().flatten().is_some_and(DiskUsage::is_exhausted)
    };
    if !was_full {
        return end;
    }
    on_full_disk(hit, "the command failed while its host's disk had no free bytes or inodes", end)
}

/// Records that the command hit its output limit. The log already says how much output is missing.
pub(in crate::step) async fn report_output(task: &mut Task) {
    if let Some(value) = task.spool.exceeded_limit() {
        let limit = LimitHit { limit: LimitKind::OutputMax, value };
        task.observed.limits.push(limit);
        task.note(&format!("the command printed too much: it hit its limit `{limit}`")).await;
    }
}
