//! Writes `docs/internals/chaos.md` from its template `page.md`.

use std::fmt::Write as _;

use longshore_tests::host::run_command;
use longshore_tests::services;

use crate::report::CompleteReport;
use crate::table::{Counts, Entry};

const TEMPLATE: &str = include_str!("page.md");

pub(crate) fn write(CompleteReport { entries, repeated }: &CompleteReport) {
    let page = TEMPLATE
        .replace("{{runs}}", &runs(entries.len(), repeated))
        .replace("{{table}}", markdown(entries).trim_end())
        .replace("{{machine}}", &machine());
    std::fs::write(services::root().join("docs/internals/chaos.md"), page).expect("the page can be written");
}

/// Describes which tests ran together. This matters because a test that ran alone was not exposed to what earlier tests
/// left behind.
fn runs(rows: usize, repeated: &[&str]) -> String {
    let names = repeated.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ");
    match repeated.len() {
        0 => format!("all {rows} rows in one run."),
        some if some < rows => format!("{} rows in one run; {names} ran again later.", rows - some),
        _ => format!("{rows} rows in several runs."),
    }
}

fn markdown(entries: &[Entry]) -> String {
    let mut text = String::from(
        "| row | fault | steps | settled | retried | lines lost | containers left | seconds to recover | limit | evidence |\n\
         |---|---|---|---|---|---|---|---|---|---|\n",
    );
    for entry in entries {
        let Counts { steps, settled, retries, lines_lost, containers_left, evidence, .. } = &entry.counts;
        let name = entry.row.name;
        let fault = entry.row.fault;
        let recovery = entry.recovery();
        let limit = entry.limit();
        let _ = writeln!(
            text,
            "| `{name}` | {fault} | {steps} | {settled} | {retries} | {lines_lost} | {containers_left} | {recovery} \
             | {limit} | {evidence} |"
        );
    }
    text
}

/// Hardware and versions.
fn machine() -> String {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let model = read("/proc/cpuinfo");
    let model = model.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let kernel = read("/proc/sys/kernel/osrelease");
    let version = |package| run_command("dpkg-query", &["-W", "-f", "${Version}", package]);
    let broker = version("rabbitmq-server");
    let store = version("postgresql");
    let engine = run_command("dockerd", &["--version"]);
    format!(
        "{cores} cores of {}, Linux {}; RabbitMQ {broker}; Postgres {store}; {}",
        model.map_or("an unknown processor", |(_, model)| model),
        kernel.trim(),
        engine.trim(),
    )
}
