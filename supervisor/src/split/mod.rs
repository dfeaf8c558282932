//! Runs one part of a step with `split`: lists the tests, and becomes the step's command with its share of them.

mod balance;

use std::io::ErrorKind;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode, Stdio};

use longshore_supervisor::wire::{CHECKSUM_PATH, NO_TESTS, SplitOrder};

use self::balance::Share;

/// `arguments` are a [`SplitOrder`] in JSON, and the step's command.
pub(crate) fn run(arguments: &[String]) -> ExitCode {
    let Err(reason) = run_share(arguments) else { return ExitCode::SUCCESS };
    eprintln!("longshore: error: {reason}");
    ExitCode::FAILURE
}

fn run_share(arguments: &[String]) -> Result<(), String> {
    let (order, own) = arguments.split_first().ok_or("usage: split ORDER COMMAND...")?;
    let SplitOrder { part, parts, list, containing, durations } =
        serde_json::from_str(order).map_err(|error| error.to_string())?;
    // A part that went on without the durations would disagree with the others.
    let read = |path| Ok::<Vec<_>, std::io::Error>(serde_json::from_slice(&std::fs::read(path)?)?);
    let measured =
        durations.map(read).transpose().map_err(|error| format!("cannot read the tests' durations: {error}"))?;
    let listing =
        command(&list)?.stderr(Stdio::inherit()).output().map_err(|error| format!("`split.list`: {error}"))?;
    let text = String::from_utf8(listing.stdout).map_err(|_| "`split.list` has printed a name that is not UTF-8")?;
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let listed: Vec<_> = lines.filter(|line| !line.is_empty() && line.contains(&containing)).collect();
    if !listing.status.success() || listed.is_empty() {
        print!("{text}");
        let problem = if listing.status.success() { "names no test" } else { "has failed" };
        return Err(format!("`split.list` {problem} ({})", listing.status));
    }
    let Share { names, listed, unknown, checksum } =
        balance::share(&listed, &measured.unwrap_or_default(), part.into(), parts.into());
    // The coordinator compares the checksums of all parts.
    let report = format!("{checksum:016x}{}", if names.is_empty() { NO_TESTS } else { "" });
    std::fs::write(CHECKSUM_PATH, report).map_err(|error| format!("{CHECKSUM_PATH}: {error}"))?;
    eprintln!(
        "longshore: part {part} of {parts} runs {} of {listed} tests; {unknown} have no known duration",
        names.len()
    );
    // Without arguments, a test runner would run everything.
    if names.is_empty() {
        return Ok(());
    }
    Err(match command(own)?.args(names).exec() {
        error if error.kind() == ErrorKind::ArgumentListTooLong => {
            "the names do not fit into a command line; list files instead of tests, or use more parts".to_owned()
        }
        error => format!("cannot start {}: {error}", own[0]),
    })
}

fn command(argv: &[String]) -> Result<Command, &'static str> {
    let (program, arguments) = argv.split_first().ok_or("a command is empty")?;
    let mut command = Command::new(program);
    command.args(arguments);
    Ok(command)
}
