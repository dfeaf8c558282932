//! The coordinator's metrics. They are counted from saved journal entries, never on replay.

use std::time::Duration;

use longshore_core::journal::{End, Entry};
use longshore_core::view::{AttemptView, StepPhase, Waited};
use longshore_protocol::broker::DEAD_LETTERS_METRIC;
use longshore_protocol::event::AttemptResult;
use longshore_protocol::metric::{MetricDoc, counter, gauge, histogram};
use longshore_protocol::{Outcome, PoolName};

/// Every metric of the coordinator. `docs/reference/metrics.md` lists them.
pub const METRICS: &[MetricDoc] = &[
    counter(
        "longshore_runs_total",
        "Runs that have ended, by outcome.",
        &[("outcome", &["passed", "failed", "timed_out", "infra", "cancelled"])],
    ),
    gauge(
        "longshore_sandboxes",
        "Sandboxes, by state. A `spare` is a container that was started in advance for a future sandbox.",
        &[("state", &["running", "paused", "spare"])],
    ),
    counter(
        "longshore_sandboxes_ended_total",
        "Sandboxes that have ended, by cause. `lost` means that the infrastructure failed.",
        &[("cause", &["killed", "timed_out", "failed", "lost"])],
    ),
    histogram(
        "longshore_sandbox_start_seconds",
        "Time from requesting a sandbox until it accepts commands. A `spare` container was started in advance.",
        &[("container", &["spare", "new"])],
    ),
    gauge(
        "longshore_runner_jobs_queued",
        "Jobs of Actions workflows that have a label of the policy, and that no runner has taken.",
        &[("repository", &[])],
    ),
    gauge(
        "longshore_runner_oldest_wait_seconds",
        "Longest current wait of a job for its runner, or 0.",
        &[("repository", &[])],
    ),
    counter(
        "longshore_runner_jobs_total",
        "Jobs of Actions workflows that have ended. `lost` means that the runner died before it reported a result.",
        &[("result", &["passed", "failed", "cancelled", "lost"])],
    ),
    counter("longshore_runner_warm_renewals_total", "Layers of warm directories that were saved after a job.", &[]),
    gauge("longshore_runs_open", "Runs that have not ended yet.", &[]),
    counter(
        "longshore_steps_total",
        "Steps that have reached their final outcome, by outcome.",
        &[("outcome", Outcome::WORDS)],
    ),
    gauge("longshore_steps_open", "Steps that have no final outcome yet, by phase.", &[("phase", &PHASES)]),
    gauge(
        "longshore_steps_ready",
        "Ready steps that are waiting for a worker. Pools that never had a worker share the label `(no worker)`.",
        &[("pool", &[])],
    ),
    gauge(
        "longshore_pool_oldest_wait_seconds",
        "Longest current wait of a ready step for a worker, or 0. At most 100 pools without workers are reported.",
        &[("pool", &[])],
    ),
    gauge("longshore_pool_running", "Steps and sandboxes on the live workers of each pool.", &[("pool", &[])]),
    gauge(
        "longshore_pool_slots",
        "Slots on the live workers of each pool. A slot runs one step at a time.",
        &[("pool", &[]), ("state", &["free", "busy"])],
    ),
    histogram(
        "longshore_pool_wait_seconds",
        "Time from when a step was ready to run until a worker accepted it, by pool.",
        &[("pool", &[])],
    ),
    histogram(
        "longshore_pool_start_seconds",
        "Time from when a worker accepted a step until the step's command started, by pool.",
        &[("pool", &[])],
    ),
    histogram(
        "longshore_ready_to_dispatch_seconds",
        "Time that ready steps waited in the coordinator: behind other steps, for a slot, or for a concurrency group.",
        &[],
    ),
    histogram(
        "longshore_dispatch_to_accept_seconds",
        "Time from when the coordinator dispatched a step until a worker accepted it.",
        &[],
    ),
    counter(
        "longshore_steps_cached_total",
        "Cache hits: steps that reused the result of an identical step instead of running.",
        &[],
    ),
    histogram(
        "longshore_queue_to_start_seconds",
        "Time from dispatching a step until its command started, measured with the coordinator's clock.",
        &[],
    ),
    histogram(
        "longshore_phase_seconds",
        "Time that attempts spent in each phase on the worker.",
        &[("phase", &["prepare", "exec", "snapshot"])],
    ),
    counter(
        "longshore_retries_total",
        "Retries of steps, by cause.",
        &[("cause", &["infra", "gone", "user", "lineage", "handed_back", "go_void", "rate_limited", "control"])],
    ),
    counter(
        "longshore_lefts_lost_total",
        "How often a step's files turned out to be lost when a later step needed them (P20).",
        &[],
    ),
    counter("longshore_remakes_total", "Rebuilds: steps that ran again because their files were lost (P20).", &[]),
    counter(
        "longshore_leases_ended_total",
        "How often a worker was lost: its lease ended, and it had not left cleanly.",
        &[],
    ),
    counter(
        "longshore_fenced_total",
        "Messages from workers that were ignored, in whole or in part, because they were outdated (P12).",
        &[("kind", &["accepted", "started", "finished", "record", "incarnation", "output"])],
    ),
    counter("longshore_event_repeats_total", "Duplicate events from workers that the coordinator ignored (P9).", &[]),
    counter(
        "longshore_output_bytes_total",
        "Bytes of command output that the coordinator has stored.",
        &[("stream", &["stdout", "stderr"])],
    ),
    counter(
        "longshore_output_early_total",
        "Output messages that must be resent, because they arrived before the worker's acceptance of the step (P12).",
        &[],
    ),
    counter(
        "longshore_output_gaps_total",
        "Output messages that arrived while earlier output of the same step was still missing (P14).",
        &[],
    ),
    counter("longshore_log_chunks_total", "Compressed chunks that have replaced rows of step logs.", &[]),
    DEAD_LETTERS_METRIC,
    counter(
        "longshore_returned_total",
        "Messages that the broker returned because their queue does not exist, by kind.",
        &[("kind", &["job", "control"])],
    ),
    gauge(
        "longshore_workers",
        "Workers that the coordinator knows. A worker is `alive` until it has `left` cleanly or is `lost`.",
        &[("state", &["alive", "left", "lost"])],
    ),
    gauge(
        "longshore_slots",
        "Slots on all live workers. A slot runs one step at a time.",
        &[("state", &["free", "busy"])],
    ),
    histogram("longshore_store_commit_seconds", "Duration of a database transaction, including its fsync.", &[]),
    histogram(
        "longshore_store_batch_inputs",
        "Number of inputs, such as worker messages and API requests, handled in one database transaction.",
        &[],
    ),
    histogram(
        "longshore_writer_busy_seconds",
        "Time that the writer spent on a batch of inputs: working (`core`), or waiting for the database (`store`).",
        &[("part", &["core", "store"])],
    ),
    gauge(
        "longshore_store_readers",
        "The database connections for the API, the web UI and the cleanup. Sampled every 5 s.",
        &[("state", &["busy", "free"])],
    ),
    histogram(
        "longshore_store_reader_wait_seconds",
        "Time that a read would have waited for a database connection. Sampled every 5 s.",
        &[],
    ),
    histogram(
        "longshore_broker_confirm_seconds",
        "Time until the broker confirmed a batch of jobs and control messages.",
        &[],
    ),
    histogram(
        "longshore_tick_delay_seconds",
        "Time that a tick of the lease clock took through the broker to the writer, as heartbeats do (P8).",
        &[],
    ),
    gauge(
        "longshore_broker_queue_messages",
        "Messages from workers that wait in the broker for the leader. Sampled every 5 s.",
        &[("queue", &["events", "heartbeats", "output"])],
    ),
    gauge("longshore_outbox_rows", "Outgoing messages that the broker has not confirmed yet (P3).", &[]),
    gauge(
        "longshore_leader",
        "1 while this coordinator is the leader; 0 while it is a standby (P21) or its disk is full.",
        &[],
    ),
    gauge("longshore_broker_connected", "1 while the coordinator is connected to the broker.", &[]),
];

const PHASES: [&str; 4] = ["waiting", "queued", "preparing", "running"];

/// The label of a phase; `None` for a settled step, which is not open.
pub(crate) fn phase_word(phase: StepPhase) -> Option<&'static str> {
    match phase {
        StepPhase::Waiting => Some("waiting"),
        StepPhase::Queued => Some("queued"),
        StepPhase::Preparing => Some("preparing"),
        StepPhase::Running => Some("running"),
        StepPhase::Settled => None,
    }
}

/// Counts a saved journal entry.
pub(crate) fn entry_saved(entry: &Entry) {
    match entry {
        Entry::RunSettled { outcome, .. } => {
            metrics::counter!("longshore_runs_total", "outcome" => outcome.to_string()).increment(1);
        }
        Entry::Settled { outcome, .. } => {
            metrics::counter!("longshore_steps_total", "outcome" => outcome.word()).increment(1);
        }
        Entry::Retried { because, .. } => {
            let cause: &'static str = because.into();
            metrics::counter!("longshore_retries_total", "cause" => cause).increment(1);
        }
        Entry::FilesLost { .. } => metrics::counter!("longshore_lefts_lost_total").increment(1),
        Entry::RebuildStarted { .. } => metrics::counter!("longshore_remakes_total").increment(1),
        Entry::LeaseEnded { left: false, .. } => metrics::counter!("longshore_leases_ended_total").increment(1),
        Entry::Ended { end: End::Finished(AttemptResult { cached, phases, .. }), .. } => {
            if *cached {
                metrics::counter!("longshore_steps_cached_total").increment(1);
            }
            let phases = [("prepare", phases.prepare_ms), ("exec", phases.exec_ms), ("snapshot", phases.snapshot_ms)];
            // Skip phases with a duration of zero, which the attempt never reached. For example, a failed step has no
            // snapshot.
            for (phase, ms) in phases.into_iter().filter(|(_, ms)| *ms > 0) {
                metrics::histogram!("longshore_phase_seconds", "phase" => phase).record(seconds(ms));
            }
        }
        Entry::Reused { shared, .. } => {
            metrics::counter!("longshore_steps_cached_total").increment(u64::from(shared.result.cached));
        }
        Entry::Submitted { .. }
        | Entry::CancelAsked { .. }
        | Entry::StepCancelAsked { .. }
        | Entry::ApprovalAsked { .. }
        | Entry::Approved { .. }
        | Entry::RetryAsked { .. }
        | Entry::EventsProcessed { .. }
        | Entry::Joined { .. }
        | Entry::WorkerReturned { .. }
        | Entry::LeaseEnded { left: true, .. }
        | Entry::Evaluated { .. }
        | Entry::Dispatched { .. }
        | Entry::Accepted { .. }
        | Entry::Started { .. }
        | Entry::Ended { .. }
        | Entry::LogClosed { .. }
        | Entry::SnapshotDropped { .. }
        | Entry::Transferred { .. }
        | Entry::ImageResolved { .. }
        | Entry::DatasetPinned { .. }
        | Entry::WorkerLeft { .. }
        | Entry::ClockJumped { .. }
        | Entry::Followed { .. }
        | Entry::Detached { .. }
        | Entry::RowsPrepared { .. }
        | Entry::RowOpened { .. }
        | Entry::RowClosed { .. }
        | Entry::RowsReopened { .. }
        | Entry::Released { .. } => {}
    }
}

/// Records how long an attempt waited to be dispatched, to be claimed, or to start.
pub(crate) fn attempt_waited(waited: &Waited<'_>) {
    match *waited {
        Waited::Dispatched(ms) => metrics::histogram!("longshore_ready_to_dispatch_seconds").record(seconds(ms)),
        Waited::Claimed { pool, since_ready, since_dispatch } => {
            metrics::histogram!("longshore_dispatch_to_accept_seconds").record(seconds(since_dispatch));
            metrics::histogram!("longshore_pool_wait_seconds", "pool" => pool.to_string()).record(seconds(since_ready));
        }
        Waited::Started { pool, since_claim } => {
            metrics::histogram!("longshore_pool_start_seconds", "pool" => pool.to_string())
                .record(seconds(since_claim));
        }
    }
}

/// Records how long the writer has worked on a batch, and how long it has waited for the database meanwhile. Counters
/// hold whole numbers, so the share of its time in which the writer is busy comes from the histogram's sum.
pub(crate) fn writer_busy(core: Duration, store: Duration) {
    metrics::histogram!("longshore_writer_busy_seconds", "part" => "core").record(core);
    metrics::histogram!("longshore_writer_busy_seconds", "part" => "store").record(store);
}

/// Sets how many steps wait for a worker of a pool. `None` stands for all pools that never had a worker.
pub(crate) fn steps_ready(pool: Option<&PoolName>, steps: u64) {
    let pool = pool.map_or_else(|| "(no worker)".to_owned(), ToString::to_string);
    metrics::gauge!("longshore_steps_ready", "pool" => pool).set(steps as f64);
}

/// Records how long an attempt waited until its command started.
pub(crate) fn attempt_started(attempt: &AttemptView) {
    if let Some(started) = attempt.started_at_ms {
        let waited = started.saturating_sub(attempt.dispatched_at_ms);
        metrics::histogram!("longshore_queue_to_start_seconds").record(seconds(waited));
    }
}

pub(crate) fn seconds(ms: u64) -> f64 {
    ms as f64 / 1_000.0
}
