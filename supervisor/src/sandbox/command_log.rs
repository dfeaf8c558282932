//! Writes the commands of a sandbox's client, and how they ended, into the log of the sandbox's step.

use std::collections::BTreeMap;

use longshore_supervisor::calls::{Ended, Logged, Start};
use longshore_supervisor::wire::Status;

use crate::clock;

/// Lines are passed on together, so that a burst of commands costs the fleet one message.
const DELAY_MS: u64 = 1000;

/// A command often carries a whole file.
const COMMAND_CHARS_MAX: usize = 1000;

#[derive(Default)]
pub(super) struct CommandLog {
    count: u32,
    /// The number and the start of each logged command that is running, by its key.
    running: BTreeMap<u64, (u32, u64)>,
    /// Each line with its time of day.
    lines: Vec<(String, u64)>,
    pub(super) due_at_ms: Option<u64>,
}

impl CommandLog {
    pub(super) fn started(&mut self, start: &Start, now_ms: u64) {
        let Some(limit) = start.logged_max.filter(|limit| self.count <= *limit) else { return };
        self.count += 1;
        if self.count > limit {
            return self.push(&Logged::Full, now_ms);
        }
        self.running.insert(start.key, (self.count, now_ms));
        let whole = command_line(&start.argv);
        let cut = whole.chars().nth(COMMAND_CHARS_MAX).map(|_| '…');
        let command = whole.chars().take(COMMAND_CHARS_MAX).chain(cut).collect();
        self.push(&Logged::Started { number: self.count, command }, now_ms);
    }

    /// `ended` is `None` if the command could not start.
    pub(super) fn ended(&mut self, key: u64, ended: Option<Ended>, now_ms: u64) {
        let Some((number, since_ms)) = self.running.remove(&key) else { return };
        let result = match ended {
            None => "not started".to_owned(),
            Some(Ended { timed_out: true, .. }) => "timed out".to_owned(),
            Some(Ended { out_of_memory: true, .. }) => "out of memory".to_owned(),
            Some(Ended { status: Status::Code(code), .. }) => format!("exit code {code}"),
            Some(Ended { status: Status::Signal(signal), .. }) => format!("signal {signal}"),
        };
        self.push(&Logged::Ended { number, result, ms: now_ms.saturating_sub(since_ms) }, now_ms);
    }

    /// Takes the lines if they are due by this time.
    pub(super) fn take(&mut self, by_ms: u64) -> Vec<(String, u64)> {
        self.due_at_ms.take_if(|at| by_ms >= *at).map_or_default(|_| std::mem::take(&mut self.lines))
    }

    fn push(&mut self, line: &Logged, now_ms: u64) {
        self.lines.push((format!("{line}\n"), clock::wall_ms()));
        self.due_at_ms.get_or_insert(now_ms + DELAY_MS);
    }
}

/// Leaves out the shell in which SDKs wrap a script.
fn command_line(argv: &[String]) -> String {
    let quoted = |word: &String| {
        let is_plain = !word.is_empty() && word.chars().all(|c| c.is_alphanumeric() || "_-./:=,+@".contains(c));
        if is_plain { word.clone() } else { format!("'{}'", word.replace('\'', r"'\''")) }
    };
    match argv {
        [shell, flags @ .., script]
            if matches!(shell.rsplit('/').next(), Some("sh" | "bash"))
                && (flags == ["-c"] || flags == ["-l", "-c"]) =>
        {
            script.clone()
        }
        _ => argv.iter().map(quoted).collect::<Vec<_>>().join(" "),
    }
}
