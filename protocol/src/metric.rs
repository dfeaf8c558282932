//! The table of metrics that each process has: the exporter and the documentation are generated from it.

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// A value that only grows. Its name ends in `_total`.
    Counter,
    /// A value that goes up and down.
    Gauge,
    /// Observations in buckets; in seconds or bytes.
    Histogram,
}

/// One metric, as `docs/reference/metrics.md` lists it.
#[derive(Clone, Copy, Debug)]
pub struct MetricDoc {
    /// The metric's name. It ends in the unit, as Prometheus recommends.
    pub name: &'static str,
    /// Counter, gauge or histogram.
    pub kind: MetricKind,
    /// A description of the metric in one sentence.
    pub help: &'static str,
    /// Each label with its possible values; an empty list if they are not known in advance.
    pub labels: Labels,
}

type Labels = &'static [(&'static str, &'static [&'static str])];

/// Describes a counter.
pub const fn counter(name: &'static str, help: &'static str, labels: Labels) -> MetricDoc {
    MetricDoc { name, kind: MetricKind::Counter, help, labels }
}

/// Describes a gauge.
pub const fn gauge(name: &'static str, help: &'static str, labels: Labels) -> MetricDoc {
    MetricDoc { name, kind: MetricKind::Gauge, help, labels }
}

/// Describes a histogram.
pub const fn histogram(name: &'static str, help: &'static str, labels: Labels) -> MetricDoc {
    MetricDoc { name, kind: MetricKind::Histogram, help, labels }
}

/// Describes every metric, and initializes those whose label values are known, so that the first scrape shows them as
/// zero. The exporter omits a metric that was never used.
pub fn describe_and_touch(table: &[MetricDoc]) {
    for metric in table {
        match metric.kind {
            MetricKind::Counter => metrics::describe_counter!(metric.name, metric.help),
            MetricKind::Gauge => metrics::describe_gauge!(metric.name, metric.help),
            MetricKind::Histogram => metrics::describe_histogram!(metric.name, metric.help),
        }
        for labels in combinations(metric.labels) {
            match metric.kind {
                MetricKind::Counter => metrics::counter!(metric.name, labels).increment(0),
                MetricKind::Gauge => metrics::gauge!(metric.name, labels).increment(0.0),
                MetricKind::Histogram => drop(metrics::histogram!(metric.name, labels)),
            }
        }
    }
}

/// Every combination of the labels' values; none if the values of a label are not known in advance.
fn combinations(labels: Labels) -> Vec<Vec<metrics::Label>> {
    labels.iter().fold(vec![Vec::new()], |combinations, (name, values)| {
        combinations
            .iter()
            .flat_map(|labels| {
                values.iter().map(move |value| {
                    let mut labels: Vec<metrics::Label> = labels.clone();
                    labels.push(metrics::Label::from_static_parts(name, value));
                    labels
                })
            })
            .collect()
    })
}
