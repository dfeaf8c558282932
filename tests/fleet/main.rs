//! `make test-fleet` checks that snapshots move between hosts, that identical steps run only once, and that disks do
//! not fill up.
//!
//! Each of the [`rows`] is one test. It starts its own fleet, the [`scenario`], on the services of
//! `scripts/test-fleet.sh`. A test sees only what a user sees: the API, the command line, the [`engines`] and the
//! [`files`] on disk. It returns one line of evidence, or panics. Some tests also [`search`] all stored data, or serve
//! a package [`index`].
//!
//! `LONGSHORE_FLEET_ROWS` selects the tests: `all`, `short`, `list`, or comma-separated names. If it is not set, as in
//! `make test`, no test runs.

mod engines;
mod files;
mod index;
mod rows;
mod scenario;
mod search;

use std::process::ExitCode;
use std::time::Instant;

use longshore_tests::rows::panic_message;

use crate::rows::{ROWS, Row};

fn main() -> ExitCode {
    let Ok(selected) = std::env::var("LONGSHORE_FLEET_ROWS") else {
        eprintln!("fleet: `make test-fleet` runs these rows");
        return ExitCode::SUCCESS;
    };
    if selected == "list" {
        for row in ROWS {
            println!("{:<20} {}{}", row.name, row.what, if row.short { " (short)" } else { "" });
        }
        return ExitCode::SUCCESS;
    }
    if let Some(unknown) = selected.split(',').find(|word| !ROWS.iter().any(|row| row.is_selected_by(word))) {
        eprintln!("fleet: there is no row {unknown}; `scripts/test-fleet.sh --list` lists them");
        return ExitCode::from(2);
    }
    run(&ROWS.iter().filter(|row| selected.split(',').any(|word| row.is_selected_by(word))).collect::<Vec<_>>())
}

fn run(rows: &[&Row]) -> ExitCode {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let began = Instant::now();
    let mut failed = Vec::new();
    for row in rows {
        println!("{:<20} {}", row.name, row.what);
        let began = Instant::now();
        engines::reset_all();
        // Run each test in its own task, so that a panic fails only that test.
        let result = runtime.block_on(runtime.spawn((row.run)()));
        let verdict = if result.is_ok() { "ok" } else { "FAILED" };
        failed.extend(result.is_err().then_some(row.name));
        let text = result.unwrap_or_else(panic_message);
        println!("  {verdict:<6} {:>4} s      {}", began.elapsed().as_secs(), text.lines().next().unwrap_or_default());
    }
    let passed = rows.len() - failed.len();
    let seconds = began.elapsed().as_secs();
    println!("\n{passed} passed, {} failed, in {seconds} s", failed.len());
    if failed.is_empty() {
        return ExitCode::SUCCESS;
    }
    println!("make test-fleet ARGS={}", failed.join(","));
    ExitCode::FAILURE
}
