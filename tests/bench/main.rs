//! `make bench`: compares Longshore with what people use today, on this machine, in one run.
//!
//! * [`rows`] are the measurements. [`measure`] alternates runs of Longshore with runs of a baseline.
//!   [`kept`] has the finished ones, so that a run of hours can be continued.
//! * [`figure`] has each result and its goal. [`report`] writes `target/bench/report.json`, a table and
//!   the two `benchmarks.md` pages. [`profile`] shows where the time went if a goal was missed.
//! * [`packages`] has the real packages and sources that several benchmarks use.
//! * Baselines are [`naive`] (a loop over the Engine's API), [`celery`], and the `docker` program.
//! * [`testbed`] has the services and the image of the steps ([`proc`] their memory). [`client`] submits runs and waits
//!   for them, [`follow`] notes when their results and lines arrive, [`probe`] how soon a heartbeat is answered.
//! * [`cluster`] is a fleet of a thousand [`simulated`] workers, with a [`remote_postgres`] that counts statements.

mod celery;
mod client;
mod cluster;
mod failure;
mod fake_workers;
mod figure;
mod follow;
mod kept;
mod measure;
mod naive;
mod options;
mod packages;
mod probe;
mod proc;
mod profile;
mod registry;
mod remote_postgres;
mod report;
mod rows;
mod script;
mod simulated;
mod testbed;
mod xargs;

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Instant;

use longshore_tests::binary;
use tokio::process::Command;

use crate::failure::Result;
use crate::kept::Kept;
use crate::measure::Measurement;
use crate::options::{Options, Rows, Setting, USAGE};
use crate::rows::core_scale;
use crate::rows::{Name, Need};
use crate::testbed::{Testbed, output_of};

#[tokio::main]
async fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if args.first().is_some_and(|arg| arg == fake_workers::COMMAND) {
        return exit_code(fake_workers::run(&args[1..]).await.map(|()| Vec::new()));
    }
    if args.first().is_some_and(|arg| arg == core_scale::COMMAND) {
        return exit_code(core_scale::print_measurement(&args[1..]).map(|()| Vec::new()));
    }
    // `needs ARGUMENTS` prints what scripts/bench.sh must prepare for the selected benchmarks.
    let asks_needs = args.first().is_some_and(|arg| arg == "needs");
    match Options::parse(args.into_iter().skip(asks_needs.into())) {
        Ok(Options::Run { rows, setting, .. }) if asks_needs => {
            println!("{}", needs(&rows, setting).into_iter().map(<&str>::from).collect::<Vec<_>>().join(" "));
            ExitCode::SUCCESS
        }
        Ok(Options::List) => {
            list();
            ExitCode::SUCCESS
        }
        Ok(Options::Run { rows, runs, setting }) => exit_code(Box::pin(run(&rows, runs, setting)).await),
        Err(message) => {
            eprintln!("{message}\n\n{USAGE}");
            ExitCode::from(2)
        }
    }
}

fn needs(rows: &Rows, setting: Setting) -> BTreeSet<Need> {
    rows.names().iter().flat_map(|row| row.needs(setting.only)).copied().collect()
}

fn list() {
    for &name in Name::ALL {
        for figure in name.figures() {
            println!("{:<14} {:<28} {}; compared with {}", name.as_str(), figure.name, figure.title, figure.baseline);
        }
    }
}

/// Prints the problems of the report. Without any, the command succeeds.
fn exit_code(problems: Result<Vec<String>>) -> ExitCode {
    let problems = problems.unwrap_or_else(|failure| vec![failure.to_string()]);
    for problem in &problems {
        eprintln!("longshore-bench: {problem}");
    }
    if problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Measures the selected benchmarks. Returns the problems of the report.
async fn run(rows: &Rows, runs: usize, setting: Setting) -> Result<Vec<String>> {
    let began = Instant::now();
    let testbed = Testbed::find(setting, needs(rows, setting).contains(&Need::Docker)).await?;
    let machine = testbed.machine().await?;
    let dir = testbed.dir.join("rows");
    let (rows, kept) = match rows {
        Rows::All => (Name::ALL, Some(Kept::begin(&dir, &conditions(&machine, runs).await?)?)),
        Rows::Rest => (Name::ALL, Some(Kept::resume(&dir, &conditions(&machine, runs).await?)?)),
        Rows::Named(names) => (names.as_slice(), None),
    };
    let mut entries = Vec::new();
    let mut problems = Vec::new();
    for (number, row) in (1..).zip(rows) {
        eprintln!("[{number}/{}] {} (Longshore | baseline)", rows.len(), row.as_str());
        match kept_or_measured(*row, kept.as_ref(), &testbed, runs).await {
            Ok(measured) => entries.extend(measured.entries(row.figures())),
            Err(failure) => {
                eprintln!("  {failure}");
                problems.push(format!("{}: not measured: {failure}", row.as_str()));
            }
        }
    }
    let file = testbed.dir.join("report.json");
    report::write_json(&file, &entries)?;
    // A trial has printed its values already, and its goals do not apply.
    if !setting.is_trial() {
        problems.extend(entries.iter().flat_map(figure::Entry::problems));
        println!("\n{}", report::table(&entries));
    }
    println!("{machine}{}", if setting.as_user { "- as an ordinary user\n" } else { "" });
    // Write the documentation pages only if all benchmarks were measured without a problem.
    if kept.is_some() && problems.is_empty() {
        report::write_pages(&entries, &machine, runs)?;
        eprintln!("wrote docs/reference/benchmarks.md and docs/internals/benchmarks.md");
    }
    eprintln!("wrote {}; took {:.0} s", file.display(), began.elapsed().as_secs_f64());
    Ok(problems)
}

async fn kept_or_measured(row: Name, kept: Option<&Kept>, testbed: &Testbed, runs: usize) -> Result<Measurement> {
    if let Some(earlier) = kept.map(|kept| kept.get(row)).transpose()?.flatten() {
        eprintln!("  measured before");
        return Ok(earlier);
    }
    let measured = row.measure(testbed, runs).await?;
    if let Some(kept) = kept {
        kept.put(row, &measured)?;
    }
    Ok(measured)
}

/// Describes the conditions that all benchmarks in one report must share. Includes the program's digest, because a
/// version number would not reveal uncommitted changes.
async fn conditions(machine: &str, runs: usize) -> Result<String> {
    let program = output_of(Command::new("sha256sum").arg(binary::longshore())).await?;
    Ok(format!("{machine}- {runs} runs of {program}"))
}
