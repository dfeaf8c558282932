//! The metrics of pooled network namespaces.

use longshore_protocol::metric::{MetricDoc, counter, gauge};

/// The gauge of pooled network namespaces. See [`NAMESPACE_METRICS`].
pub const POOLED: &str = "longshore_worker_namespaces";
/// The counter of containers that could have joined a pooled namespace. See [`NAMESPACE_METRICS`].
pub const ASKED: &str = "longshore_worker_namespaces_asked_total";
/// The counter of namespaces that were created for the pool. See [`NAMESPACE_METRICS`].
pub const MADE: &str = "longshore_worker_namespaces_made_total";
/// The counter of namespaces that became available for reuse. See [`NAMESPACE_METRICS`].
pub const REUSED: &str = "longshore_worker_namespaces_reused_total";
/// The counter of namespaces that were discarded. See [`NAMESPACE_METRICS`].
pub const DISCARDED: &str = "longshore_worker_namespaces_discarded_total";

/// The descriptions of these metrics, which the worker adds to its table of metrics.
pub const NAMESPACE_METRICS: [MetricDoc; 5] = [
    gauge(
        POOLED,
        "Network namespaces in the pool, by whether they are free or in use.",
        &[("state", &["free", "used"])],
    ),
    counter(
        ASKED,
        "Requests for a pooled network namespace, by whether one was available.",
        &[("result", &["kept", "none"])],
    ),
    counter(MADE, "Network namespaces created for the pool.", &[]),
    counter(REUSED, "Network namespaces returned to the pool for reuse after a container left them clean.", &[]),
    counter(
        DISCARDED,
        "Network namespaces discarded from the pool, by reason.",
        &[("because", &["sockets", "disorder", "tenant", "dead", "unknown", "surplus", "outdated"])],
    ),
];
