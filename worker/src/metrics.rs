//! The worker's metrics, in one table. The table is used to describe the metrics and initialize them to zero, and is
//! checked against the docs.

use std::time::Duration;

use longshore_engine::SnapshotWay;
use longshore_engine::call_limits;
use longshore_engine::namespace_metrics::NAMESPACE_METRICS;
use longshore_protocol::Outcome;
use longshore_protocol::broker::DEAD_LETTERS_METRIC;
use longshore_protocol::metric::{MetricDoc, counter, describe_and_touch, gauge, histogram};
use longshore_protocol::outcome::InfraCause;

use crate::policy::Cause;

pub(crate) const COMMIT_SECONDS: &str = "longshore_worker_commit_seconds";
pub(crate) const COMMIT_BY_SIZE_SECONDS: &str = "longshore_worker_commit_by_size_seconds";
pub(crate) const RETRIES: &str = "longshore_worker_retries_total";
pub(crate) const PHASE_SECONDS: &str = "longshore_worker_phase_seconds";
pub(crate) const STEPS: &str = "longshore_worker_steps_total";
pub(crate) const SLOTS: &str = "longshore_worker_slots";
pub(crate) const SLOTS_FREE: &str = "longshore_worker_slots_free";
pub(crate) const QUEUE_TO_START_SECONDS: &str = "longshore_worker_queue_to_start_seconds";
pub(crate) const FENCED: &str = "longshore_worker_fenced_total";
pub(crate) const OUTPUT_BYTES: &str = "longshore_worker_output_bytes_total";
pub(crate) const IMAGE_PULLS: &str = "longshore_worker_image_pulls_total";
pub(crate) const IMAGE_DOWNLOADS: &str = "longshore_worker_image_downloads_total";
pub(crate) const IMAGE_SECONDS: &str = "longshore_worker_image_wait_seconds";
pub(crate) const SPOOL_BYTES: &str = "longshore_worker_spool_bytes";
pub(crate) const CLAIMS: &str = "longshore_worker_claims_total";
pub(crate) const HEARTBEATS_DROPPED: &str = "longshore_worker_heartbeats_dropped_total";
pub(crate) const CONTAINERS_SWEPT: &str = "longshore_worker_containers_swept_total";
pub(crate) const PARKED: &str = "longshore_worker_parked";
pub(crate) const PARENTS: &str = "longshore_worker_parents_total";
pub(crate) const COMMITS: &str = "longshore_worker_commits_total";
pub(crate) const SNAPSHOTS: &str = "longshore_worker_snapshots_total";
pub(crate) const COMMITS_AVOIDED: &str = "longshore_worker_commits_avoided_total";
pub(crate) const ADOPTED: &str = "longshore_worker_adopted_total";
pub(crate) const CLEANUPS: &str = "longshore_worker_tidying";
pub(crate) const BROKER_CONNECTED: &str = "longshore_worker_broker_connected";
pub(crate) const ENGINE_REACHABLE: &str = "longshore_worker_engine_reachable";
pub(crate) const TRANSFERS: &str = "longshore_worker_transfers_total";
pub(crate) const TRANSFER_SECONDS: &str = "longshore_worker_transfer_seconds";
pub(crate) const TRANSFER_BYTES: &str = "longshore_worker_transfer_bytes_total";
pub(crate) const TRANSFER_RETRIES: &str = "longshore_worker_transfer_retries_total";
pub(crate) const EVICTIONS: &str = "longshore_worker_evictions_total";
pub(crate) const DISK_FULL: &str = "longshore_worker_disk_full";
pub(crate) const TOKEN_REFUSED: &str = "longshore_worker_token_refused";
pub(crate) const BUCKET_UNREACHABLE: &str = "longshore_worker_bucket_unreachable";
pub(crate) const DISK_BYTES: &str = "longshore_worker_disk_bytes";
pub(crate) const DISK_INODES: &str = "longshore_worker_disk_inodes";
pub(crate) const SOURCES: &str = "longshore_worker_source_cache_total";
pub(crate) const SOURCE_BYTES: &str = "longshore_worker_source_cache_bytes";

/// The `outcome` label for a data set row whose command has declared that the row cannot be scored. That is not the
/// host's fault, so it does not count as `infra`.
const UNSCORED: &str = "unscored";

/// The values of the label `outcome`.
const OUTCOMES: [&str; Outcome::WORDS.len() + 1] = {
    let mut all = [UNSCORED; Outcome::WORDS.len() + 1];
    all.split_at_mut(Outcome::WORDS.len()).0.copy_from_slice(Outcome::WORDS);
    all
};

/// The values of the label `size`. Each size is ten times the previous one.
const COMMIT_SIZES: [&str; 5] = ["1MB", "10MB", "100MB", "1GB", "more"];

/// The Engine calls that are retried: the values of the label `operation`.
pub(crate) const OPERATIONS: [&str; 23] = [
    "begin",
    "adopt",
    "fit",
    "ensure_image",
    "find_image",
    "snapshot_exists",
    "create",
    "inject",
    "stop",
    "commit",
    "remove_container",
    "remove_snapshot",
    "build_image",
    "entrypoint",
    "exec_mode",
    "extract",
    "probe_service",
    "read_summary",
    "read_values",
    "remove_services",
    "service_exit",
    "service_log",
    "start_service",
];

/// The values of the label `what`. They say how a restarted worker handled an attempt or a parked container that it
/// found (P10).
pub(crate) const ADOPTIONS: [&str; 8] =
    ["followed", "ended", "taken", "prepared_again", "handed_back", "lost", "parked", "parked_lost"];

/// The values of the label `kind`: why a control message was stale (P22).
pub(crate) const FENCES: [&str; 3] = ["worker", "incarnation", "epoch"];

/// Every metric of a worker.
pub const METRICS: &[MetricDoc] = &[
    DEAD_LETTERS_METRIC,
    histogram(COMMIT_SECONDS, "Duration of a successful snapshot, not counting earlier tries that failed.", &[]),
    histogram(
        COMMIT_BY_SIZE_SECONDS,
        "Duration of each successful snapshot of known size. `size` is an upper bound on bytes written.",
        &[("size", &COMMIT_SIZES)],
    ),
    counter(RETRIES, "Calls to the Docker Engine that failed and were retried.", &[("operation", &OPERATIONS)]),
    histogram(
        PHASE_SECONDS,
        "Time that a step spent in each phase on its worker.",
        &[("phase", &["prepare", "exec", "snapshot", "remove"])],
    ),
    counter(
        STEPS,
        "Step attempts that finished on this worker, by outcome. Abandoned attempts are not counted.",
        &[("outcome", &OUTCOMES)],
    ),
    gauge(SLOTS, "How many steps the worker can run at once.", &[]),
    gauge(
        SLOTS_FREE,
        "How many more steps the worker can accept. 0 while it accepts none, for example while draining.",
        &[],
    ),
    histogram(
        QUEUE_TO_START_SECONDS,
        "Time from dispatching a step until its command started. Includes clock skew with the coordinator.",
        &[],
    ),
    counter(
        FENCED,
        "Control messages ignored as meant for another worker or worker process, or sent by a former leader.",
        &[("kind", &FENCES)],
    ),
    counter(OUTPUT_BYTES, "Bytes of output read from commands.", &[("stream", &["stdout", "stderr"])]),
    counter(IMAGE_DOWNLOADS, "Images that this worker has pulled from a registry.", &[]),
    histogram(IMAGE_SECONDS, "Time to find an image on the host or to pull it.", &[]),
    counter(
        IMAGE_PULLS,
        "Requests for images that steps needed, by result. An image already on the host counts as `ok`.",
        &[("result", &["ok", "failed"])],
    ),
    gauge(
        SPOOL_BYTES,
        "Bytes of command output that are buffered on the worker's disk for delivery to the coordinator.",
        &[],
    ),
    counter(
        CLAIMS,
        "Jobs (requests to run a step) that the broker delivered to this worker, by result.",
        &[("result", &["accepted", "duplicate", "unreadable", "failed"])],
    ),
    counter(HEARTBEATS_DROPPED, "Heartbeats that the worker could not deliver to the broker.", &[]),
    counter(CONTAINERS_SWEPT, "Leftover containers that the worker removed because no step attempt owned them.", &[]),
    gauge(PARKED, "Containers of finished steps that are kept so that a child step can continue in them.", &[]),
    counter(
        PARENTS,
        "Steps that needed their parent step's files, by where the worker found the files.",
        &[("found", &["parked", "spare", "snapshot", "lost"])],
    ),
    counter(COMMITS, "Snapshots that the worker made, by cause.", &[("cause", Cause::WORDS)]),
    counter(
        SNAPSHOTS,
        "Snapshots by how they were made: as a layer of the worker's own (`exchange`), as an ordinary image \
               because one was needed, or by `docker commit` because own layers are turned off, do not work on the \
               host, or have failed for this container.",
        &[("way", <SnapshotWay as strum::VariantNames>::VARIANTS)],
    ),
    counter(
        COMMITS_AVOIDED,
        "How often a child step continued in its parent's container without a snapshot in between.",
        &[],
    ),
    counter(
        ADOPTED,
        "Step attempts and idle containers that the worker found after a restart, by how it handled them.",
        &[("what", &ADOPTIONS)],
    ),
    gauge(
        CLEANUPS,
        "Containers that are being removed, or cleaned for the next step, after their step has finished.",
        &[],
    ),
    gauge(BROKER_CONNECTED, "1 while the worker is connected to the broker.", &[]),
    gauge(ENGINE_REACHABLE, "1 while the Docker Engine is responding.", &[]),
    counter(
        TRANSFERS,
        "Snapshot uploads (`push`) and downloads (`fetch`), by result.",
        &[("direction", &["push", "fetch"]), ("result", &["ok", "failed"])],
    ),
    histogram(
        TRANSFER_SECONDS,
        "Duration of a successful snapshot upload or download, including its retries.",
        &[("direction", &["push", "fetch"])],
    ),
    counter(
        TRANSFER_BYTES,
        "Uncompressed bytes of the snapshot layers that were uploaded or downloaded.",
        &[("direction", &["push", "fetch"])],
    ),
    counter(TRANSFER_RETRIES, "How often a snapshot upload or download was retried after an error.", &[]),
    counter(
        EVICTIONS,
        "Snapshots that were deleted because the usage of the Docker Engine's disk exceeded `--disk-high`.",
        &[],
    ),
    gauge(
        DISK_BYTES,
        "Used and free bytes on the Docker Engine's disk. Both are 0 if the worker cannot measure the disk.",
        &[("state", &["used", "free"])],
    ),
    gauge(
        DISK_INODES,
        "Used and free inodes on the Docker Engine's disk. Both are 0 if inodes are unlimited or unknown.",
        &[("state", &["used", "free"])],
    ),
    gauge(DISK_FULL, "1 while the worker accepts no steps because the Docker Engine's disk is nearly full.", &[]),
    gauge(
        TOKEN_REFUSED,
        "1 while the worker accepts no steps because the coordinator rejects the worker's token.",
        &[],
    ),
    gauge(
        BUCKET_UNREACHABLE,
        "1 while the worker sends large blobs through the coordinator because it cannot use the S3 bucket.",
        &[],
    ),
    counter(
        SOURCES,
        "Lookups in the worker's cache of source archives. `bypass` means that an archive could not be cached.",
        &[("result", &["hit", "miss", "bypass"])],
    ),
    gauge(SOURCE_BYTES, "Bytes of source archives that are cached on the worker's disk.", &[]),
    call_limits::LIMIT_METRIC,
    call_limits::WAIT_METRIC,
    NAMESPACE_METRICS[0],
    NAMESPACE_METRICS[1],
    NAMESPACE_METRICS[2],
    NAMESPACE_METRICS[3],
    NAMESPACE_METRICS[4],
];

/// The histogram buckets for commit times. A commit takes 50 ms plus 6 ms per megabyte on the reference machine. Its
/// timeout is at least 10 minutes.
const COMMIT_BUCKETS: &[f64] = &[0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 180.0, 600.0];

/// The histogram buckets for the process's Prometheus recorder. Without buckets, the recorder would export summaries
/// instead of histograms.
pub const BUCKETS: &[(&str, &[f64])] = &[
    (COMMIT_SECONDS, COMMIT_BUCKETS),
    (COMMIT_BY_SIZE_SECONDS, COMMIT_BUCKETS),
    // The buckets range from a removal (6 ms) to a build that takes hours.
    (
        PHASE_SECONDS,
        &[0.005, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 300.0, 900.0, 3600.0, 14400.0],
    ),
    // The buckets range from a layer of a megabyte to gigabytes over a slow network.
    (TRANSFER_SECONDS, &[0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 180.0, 600.0]),
    // The buckets range from a local image to gigabytes from a registry.
    (IMAGE_SECONDS, &[0.01, 0.1, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 180.0, 600.0]),
    call_limits::WAIT_BUCKETS,
    // The buckets range from 0.3 s, with a free slot and a local image, to an hour in a pool's queue.
    (QUEUE_TO_START_SECONDS, &[0.1, 0.2, 0.3, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 300.0, 900.0, 3600.0]),
];

/// Describes every metric and exports it at zero.
pub(crate) fn start(slots: u32) {
    describe_and_touch(METRICS);
    metrics::gauge!(SLOTS).set(f64::from(slots));
    metrics::gauge!(SLOTS_FREE).set(f64::from(slots));
}

/// The label value for an outcome, which is one of [`OUTCOMES`].
pub(crate) fn outcome_label(outcome: &Outcome) -> &'static str {
    if outcome.cause() == Some(InfraCause::Unscored) { UNSCORED } else { outcome.word() }
}

/// Records a successful commit.
pub(crate) fn committed(took: Duration, bytes: Option<u64>) {
    metrics::histogram!(COMMIT_SECONDS).record(took);
    if let Some(bytes) = bytes {
        let exceeded = [1, 10, 100, 1000].into_iter().filter(|megabytes| bytes > megabytes * 1_000_000).count();
        metrics::histogram!(COMMIT_BY_SIZE_SECONDS, "size" => COMMIT_SIZES[exceeded]).record(took);
    }
}

#[cfg(test)]
mod tests {
    use longshore_protocol::metric::MetricKind;
    use metrics_exporter_prometheus::{Matcher, PrometheusBuilder};

    use super::*;

    #[test]
    fn every_metric_is_exported_from_the_first_scrape_and_histograms_have_buckets() {
        let mut builder = PrometheusBuilder::new();
        for (name, bounds) in BUCKETS {
            builder = builder.set_buckets_for_metric(Matcher::Full((*name).to_owned()), bounds).unwrap();
        }
        let recorder = builder.build_recorder();
        let handle = recorder.handle();
        metrics::with_local_recorder(&recorder, || start(3));
        let page = handle.render();
        for metric in METRICS {
            let sample = match metric.kind {
                MetricKind::Histogram => format!("{}_bucket", metric.name),
                MetricKind::Counter | MetricKind::Gauge => metric.name.to_owned(),
            };
            assert!(page.lines().any(|line| line.starts_with(&sample)), "{sample} is not in\n{page}");
            assert_eq!(metric.kind == MetricKind::Counter, metric.name.ends_with("_total"), "{}", metric.name);
        }
        assert!(page.contains("longshore_worker_slots 3"), "{page}");
    }
}
