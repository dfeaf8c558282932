//! `make test-chaos`: faults on a real fleet.
//!
//! Each of the [`rows`] is a test of one fault. It starts its own fleet, the [`scenario`], on the services of the
//! [`testbed`]. A [`load`], and sometimes [`agents`], run before, during and after the fault. The test injects the
//! fault ([`broker`], [`packets`], [`processes`]), proves that it took effect, and counts what it cost. [`table`]
//! prints the counts. [`report`] keeps the last result of every test for the [`page`] in `docs/`.
//!
//! The quick rows count as long tests, so they run with `--ignored` or `--include-ignored`, as in `make test-long`.
//! `LONGSHORE_CHAOS_ROWS` selects others: `all`, `list`, or names with commas between. Arguments work as for any test:
//! a row's name must contain one of the words.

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

use crate::report::Report;
use crate::rows::{ROWS, Row};
use crate::table::Entry;
use crate::testbed::Testbed;

fn main() -> ExitCode {
    let selected = std::env::var("LONGSHORE_CHAOS_ROWS").unwrap_or_default();
    // Most options are for the usual test harness, `--nocapture` for example.
    let (options, words): (Vec<String>, Vec<String>) = std::env::args().skip(1).partition(|arg| arg.starts_with('-'));
    let has = |option: &str| options.iter().any(|given| given == option);
    // List the tests in the format that nextest expects. All are ignored, so the list is the same with `--ignored`.
    if has("--list") {
        ROWS.iter().filter(|row| row.quick).for_each(|row| println!("{}: test", row.name));
        return ExitCode::SUCCESS;
    }
    if selected == "list" {
        for row in ROWS {
            println!("{:<24} {}{}", row.name, row.fault, if row.quick { " (quick)" } else { "" });
        }
        return ExitCode::SUCCESS;
    }
    if selected.is_empty() && !has("--ignored") && !has("--include-ignored") {
        eprintln!("chaos: ignored, long: faults on a real fleet");
        return ExitCode::SUCCESS;
    }
    match select(&selected, &words, has("--exact")) {
        Ok(rows) => run(&rows, !selected.is_empty()),
        Err(unknown) => {
            eprintln!("chaos: there is no row {unknown}; `scripts/chaos.sh --list` lists them");
            ExitCode::from(2)
        }
    }
}

/// Returns the selected tests in the table's order. An unknown name is returned as the error.
fn select(selected: &str, words: &[String], exact: bool) -> Result<Vec<&'static Row>, String> {
    let names: Vec<&str> = selected.split(',').filter(|name| !name.is_empty()).collect();
    if let Some(unknown) = names.iter().find(|name| **name != "all" && ROWS.iter().all(|row| row.name != **name)) {
        return Err((*unknown).to_owned());
    }
    let named = |row: &&Row| match names[..] {
        [] => row.quick,
        ["all"] => true,
        _ => names.contains(&row.name),
    };
    let is_in = |row: &Row, word: &str| if exact { row.name == word } else { row.name.contains(word) };
    let matches = |row: &&Row| words.is_empty() || words.iter().any(|word| is_in(row, word));
    Ok(ROWS.iter().filter(named).filter(matches).collect())
}

/// Runs the tests. With `RENEW` set, their results go into the report.
fn run(rows: &[&'static Row], has_own_services: bool) -> ExitCode {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let began = Instant::now();
    let mut entries = Vec::new();
    for (number, row) in (1..).zip(rows) {
        eprintln!("[{number}/{}] {}: {}", rows.len(), row.name, row.fault);
        let testbed = if has_own_services { Testbed::find() } else { Testbed::beside_other_tests() };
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
    if has_own_services && std::env::var_os("RENEW").is_some_and(|it| !it.is_empty()) {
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
