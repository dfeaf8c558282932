//! `make test-fleet` checks that snapshots move between hosts, that identical steps run only once, and that disks do
//! not fill up.
//!
//! Each of the [`rows`] is one test. It starts its own fleet, the [`scenario`], on the services of
//! `scripts/test-fleet.sh`. A test sees only what a user sees: the API, the command line, the [`engines`] and the
//! [`files`] on disk. It returns one line of evidence, or panics. Some tests also [`search`] all stored data, or serve
//! a package [`index`].

mod engines;
mod files;
mod index;
mod rows;
mod scenario;
mod search;

use std::process::ExitCode;
use std::time::Instant;

use longshore_tests::rows::{panic_message, run_selected};

use crate::rows::{ROWS, Row};

fn main() -> ExitCode {
    run_selected("fleet", ROWS, run)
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
