//! `make test-chaos`: faults on a real fleet.
//!
//! Each of the [`rows`] is a test of one fault. It starts its own fleet, the [`scenario`], on the services of the
//! [`testbed`]. A [`load`], and sometimes [`agents`], run before, during and after the fault. The test injects the
//! fault ([`broker`], [`packets`], [`processes`]), proves that it took effect, and counts what it cost. [`table`]
//! prints the counts. [`report`] keeps the last result of every test for the [`page`] in `docs/`.

mod agents;
mod broker;
mod load;
mod packets;
mod page;
mod processes;
mod recovery;
mod report;
mod rows;
mod scenario;
mod table;
mod testbed;

use std::process::ExitCode;
use std::time::Instant;

use longshore_tests::rows::run_selected;

use crate::report::Report;
use crate::rows::{ROWS, Row};
use crate::table::Entry;
use crate::testbed::Testbed;

fn main() -> ExitCode {
    run_selected("chaos", ROWS, run)
}

/// Runs the tests. With `RENEW` set, their results go into the report.
fn run(rows: &[&'static Row]) -> ExitCode {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let began = Instant::now();
    let mut entries = Vec::new();
    for (number, row) in (1..).zip(rows) {
        eprintln!("[{number}/{}] {}: {}", rows.len(), row.name, row.fault);
        let testbed = Testbed::find();
        // Run each test in its own task, so that a panic fails only that test.
        let result = runtime.block_on(async { tokio::spawn((row.run)(testbed)).await });
        let entry = Entry::new(row, result);
        eprintln!("{}", entry.line());
        for line in entry.failure.iter().flat_map(|failure| failure.lines().skip(1)) {
            eprintln!("  {line}");
        }
        entries.push(entry);
    }
    println!("\n{}", table::table(&entries));
    let failed = entries.iter().filter(|entry| entry.failure.is_some()).count();
    if std::env::var_os("RENEW").is_some_and(|it| !it.is_empty()) {
        let mut report = Report::read();
        report.add(&entries);
        if let Some(complete) = report.complete() {
            page::write(&complete);
            eprintln!("wrote docs/internals/chaos.md");
        }
    }
    eprintln!("took {:.0} s", began.elapsed().as_secs_f64());
    println!("{} passed, {failed} failed", entries.len() - failed);
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
