//! The Prometheus metrics of a daemon.

use std::time::Duration;

use longshore_protocol::metric::{MetricDoc, describe_and_touch};
use longshore_protocol::version;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use tokio_util::sync::CancellationToken;

use crate::failure::Failure;

/// Default buckets of histograms in seconds: from a millisecond to ten minutes.
const SECONDS: &[f64] =
    &[0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0, 600.0];

/// The default buckets for histograms of sizes in bytes. They range from a memory page to a large container image.
const BYTES: &[f64] = &[4096.0, 65_536.0, 1_048_576.0, 16_777_216.0, 268_435_456.0, 4_294_967_296.0];

/// Default buckets of other histograms, such as batch sizes.
const COUNTS: &[f64] = &[1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0];

/// How often new samples are folded into the histograms. Bounds the memory of a daemon that nobody scrapes.
const UPKEEP: Duration = Duration::from_secs(5);

/// Installs this process's metrics recorder, and exports every metric in `table` at zero. All histograms get buckets,
/// because the recorder would otherwise export summaries, which cannot be aggregated.
pub(crate) fn install(table: &[MetricDoc], buckets: &[(&str, &[f64])]) -> Result<PrometheusHandle, Failure> {
    let failed = |error| Failure::infra(format!("metrics cannot be recorded: {error}"));
    let mut builder = PrometheusBuilder::new().set_buckets(COUNTS).map_err(failed)?;
    for (suffix, bounds) in [("_seconds", SECONDS), ("_bytes", BYTES)] {
        builder = builder.set_buckets_for_metric(Matcher::Suffix(suffix.to_owned()), bounds).map_err(failed)?;
    }
    for (name, bounds) in buckets {
        builder = builder.set_buckets_for_metric(Matcher::Full((*name).to_owned()), bounds).map_err(failed)?;
    }
    let handle = builder.install_recorder().map_err(failed)?;
    describe_and_touch(table);
    version::export();
    Ok(handle)
}

/// Folds samples into histograms until `shutdown`.
pub(crate) async fn upkeep(metrics: PrometheusHandle, shutdown: CancellationToken) {
    let mut ticks = tokio::time::interval(UPKEEP);
    while shutdown.run_until_cancelled(ticks.tick()).await.is_some() {
        metrics.run_upkeep();
    }
}
