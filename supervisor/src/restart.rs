//! A wrapper that runs a program again when it ends, as Docker's restart policies do.

use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use longshore_supervisor::calls::Restart;

use crate::sandbox::tree;
use crate::sys::{self, Reaped};

/// Docker's pause doubles from the first value to the second, and starts over once a program has run for the third.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_mins(1);
const STABLE: Duration = Duration::from_secs(10);

/// A shell's exit code for a program that it cannot start.
const NOT_FOUND: u8 = 127;

/// The arguments to put before a program.
pub(crate) fn prefix(policy: Restart) -> [String; 3] {
    let own_path = std::env::args().next().unwrap_or_default();
    [own_path, "restart".to_owned(), serde_json::to_string(&policy).expect("plain data")]
}

/// Returns the program's last exit code, or `None` for wrong arguments.
pub(crate) fn run(arguments: &[String]) -> Option<u8> {
    let [policy, program, arguments @ ..] = arguments else { return None };
    let mut policy = serde_json::from_str(policy).ok()?;
    let mut pause = Duration::ZERO;
    loop {
        let began = Instant::now();
        let status =
            Command::new(program).args(arguments).status().inspect_err(|error| eprintln!("{program}: {error}"));
        let Ok(status) = status else { return Some(NOT_FOUND) };
        if let Restart::OnFailure(left) = &mut policy {
            if status.success() || *left == 0 {
                return status.code().or(status.signal().map(|signal| 128 + signal))?.try_into().ok();
            }
            *left -= 1;
        }
        pause = if began.elapsed() >= STABLE { PAUSE_FIRST } else { (pause * 2).clamp(PAUSE_FIRST, PAUSE_MAX) };
        tree::kill(std::process::id());
        sleep(pause);
        while let Reaped::Child { .. } = sys::reap() {}
    }
}
