//! The metrics of both processes agree with `docs/reference/metrics.md`. `tests/dashboards` tests the dashboards and alerts.

use std::collections::BTreeSet;

use longshore_core::view::RunOutcome;
use longshore_protocol::metric::MetricDoc;
use longshore_protocol::version::BUILD_INFO;
use longshore_tests::host::run_command;
use longshore_tests::{Fleet, binary, services};

/// A bit of everything: steps that pass, a failure, a retry, a commit, output on both streams.
const VARIED: &str = r#"
name: varied
defaults: {image: "longshore-test/busybox:latest", keep_going: true}
steps:
  - name: root
    snapshot: always
    run: |
      echo out
      echo err >&2
  - name: child
    from: root
    run: cat /etc/passwd
  - name: again
    retry: 1
    run: test "$LONGSHORE_ATTEMPT" = 2
  - name: fails
    run: exit 3
"#;

#[tokio::test]
async fn a_fleet_exports_exactly_the_documented_metrics() {
    let fleet = Fleet::new().worker("one", 1).worker("two", 2).start().await;
    fleet.submit(VARIED).await.settles(RunOutcome::Failed).await;

    let coordinator = scrape(&fleet.url("/metrics")).await;
    let worker = scrape(&format!("http://{}/metrics", fleet.worker_metrics("one"))).await;
    assert_eq!(coordinator, names(longshore_driver::metrics::METRICS), "the coordinator's metrics");
    assert_eq!(worker, names(longshore_worker::metrics::METRICS), "the worker's metrics");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn metrics_workers_and_the_page_name_the_version_that_the_program_prints() {
    let longshore = |args: &[&str]| run_command(binary::longshore().to_str().unwrap(), args);
    let printed = longshore(&["--version"]);
    let version = printed.trim_end().strip_prefix("longshore ").unwrap();
    let (release, commit) = version.split_once('+').unwrap_or((version, "unknown"));
    let fleet = Fleet::new().worker("one", 1).start().await;

    let sample = format!("longshore_build_info{{version=\"{release}\",commit=\"{commit}\"}} 1");
    for url in [fleet.url("/metrics"), format!("http://{}/metrics", fleet.worker_metrics("one"))] {
        assert!(page(&url).await.lines().any(|line| line == sample), "{url} lacks {sample}");
    }
    let workers = longshore(&["workers", "--coordinator", &fleet.url("")]);
    assert!(workers.trim_end().ends_with(&format!(" {version}")), "{workers}");
    let workers = page(&fleet.url("/workers")).await;
    for text in [format!("dim\">{version}\n"), format!("Longshore {version}</footer>")] {
        assert!(workers.contains(&text), "{text} is not in {workers}");
    }
    fleet.check_and_stop().await;
}

#[test]
fn docs_metrics_md_lists_the_metrics_in_the_code() {
    let file = services::root().join("docs/reference/metrics.md");
    let text = std::fs::read_to_string(&file).expect("docs/reference/metrics.md");
    for (title, table) in [
        ("Every process", &[BUILD_INFO][..]),
        ("Coordinator", longshore_driver::metrics::METRICS),
        ("Worker", longshore_worker::metrics::METRICS),
    ] {
        let rows: Vec<String> = table.iter().map(row).collect();
        let section = text.split("\n## ").find(|section| section.starts_with(title)).expect("one section a process");
        let documented: Vec<&str> = section.lines().filter(|line| line.starts_with("| `")).collect();
        assert_eq!(documented.join("\n"), rows.join("\n"), "the table under \"{title}\" of docs/reference/metrics.md");
    }
}

/// A row of `docs/reference/metrics.md`.
fn row(metric: &MetricDoc) -> String {
    let label = |(name, values): &(&str, &[&str])| {
        if values.is_empty() { format!("`{name}`") } else { format!("`{name}`: {}", values.join(", ")) }
    };
    let labels: Vec<_> = metric.labels.iter().map(label).collect();
    let kind = format!("{:?}", metric.kind).to_lowercase();
    format!("| `{}` | {kind} | {} | {} |", metric.name, labels.join("; "), metric.help)
}

/// The names of the metrics that a process with this table of metrics exports while it has no repository.
fn names(table: &[MetricDoc]) -> BTreeSet<String> {
    let exported = table.iter().filter(|metric| metric.labels.iter().all(|(name, _)| *name != "repository"));
    exported.chain([&BUILD_INFO]).map(|metric| metric.name.to_owned()).collect()
}

/// Fetches a URL, ignoring any proxy that is set in the environment.
async fn page(url: &str) -> String {
    let client = longshore_protocol::http::plain().no_proxy().build().expect("no TLS to set up");
    client.get(url).send().await.expect("it is served").text().await.expect("text")
}

/// The names of the metrics on a page; a histogram counts once.
async fn scrape(url: &str) -> BTreeSet<String> {
    let page = page(url).await;
    page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).map(str::to_owned).collect()
}
