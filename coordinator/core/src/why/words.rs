//! Formats durations, lists, names and outcomes for use in sentences.

use longshore_protocol::DatasetName;
use longshore_protocol::{Outcome, WorkerId};

use crate::journal::{JobQueue, Millis};

/// Formats a duration, for example as `0.4 s`, `12 s`, `3 min 05 s`, `1 h 02 min`.
pub(super) fn time(ms: Millis) -> String {
    let secs = (ms + 500) / 1_000;
    match secs {
        0..10 => format!("{}.{} s", ms / 1_000, ms % 1_000 / 100),
        10..60 => format!("{secs} s"),
        60..3_600 => format!("{} min {:02} s", secs / 60, secs % 60),
        _ => format!("{} h {:02} min", secs / 3_600, secs % 3_600 / 60),
    }
}

/// Formats a list as `a`, `a and b`, `a, b and c`. A longer list shows the first eight items and the number of
/// remaining ones.
pub(super) fn list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    /// The maximum number of names to show, which is enough to fill a terminal line.
    const NAMED: usize = 8;
    let mut names: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    let more = names.len().saturating_sub(NAMED);
    if more > 0 {
        names.truncate(NAMED);
        return format!("{} and {more} more", names.join(", "));
    }
    let last = names.pop().unwrap_or_default();
    if names.is_empty() { last } else { format!("{} and {last}", names.join(", ")) }
}

/// Names a worker as `worker NAME`. The worker of `longshore run` has a random id that nobody knows, so it is called
/// "this machine's worker".
pub(super) fn worker(id: &WorkerId) -> String {
    let text = id.as_str();
    let embedded = text.len() == 50 && text.starts_with('e') && text.as_bytes()[17] == b'-';
    if embedded { "this machine's worker".to_owned() } else { format!("worker {text}") }
}

pub(super) fn queue(queue: &JobQueue) -> String {
    match queue {
        JobQueue::Pool(pool) | JobQueue::Pool2(pool) => format!("the queue of pool {pool}"),
        JobQueue::Worker(id) => format!("the queue of {}", worker(id)),
    }
}

/// Describes an outcome as a verb phrase, such as `failed with exit status 1`.
pub(crate) fn ended(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Passed => "passed".to_owned(),
        Outcome::Failed { exit } => format!("failed with exit status {exit}"),
        Outcome::Signaled { signal } => format!("was killed by signal {signal}"),
        Outcome::TimedOut => "exceeded its timeout".to_owned(),
        Outcome::OomKilled => "ran out of memory".to_owned(),
        Outcome::Error { reason } => format!("failed: {reason}"),
        Outcome::Cancelled { by } => format!("was cancelled by {by}"),
        Outcome::Skipped { because } => format!("was skipped because of {because}"),
        Outcome::Infra { stage, reason, .. } => format!("could not be completed ({stage}): {reason}"),
    }
}

/// Formats a count, for example as `1 slot`, `2 slots`.
pub(super) fn counted(n: u32, noun: &str) -> String {
    format!("{n} {noun}{}", if n == 1 { "" } else { "s" })
}

/// Names shared data sets, for example as `the data sets a and b`.
pub(crate) fn datasets<'a>(names: impl IntoIterator<Item = &'a DatasetName>) -> String {
    let names: Vec<_> = names.into_iter().collect();
    format!("the data {} {}", if names.len() == 1 { "set" } else { "sets" }, list(names))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_lists_read_well() {
        let of = [(0, "0.0 s"), (1_250, "1.2 s"), (12_345, "12 s"), (185_000, "3 min 05 s"), (3_720_000, "1 h 02 min")];
        for (ms, text) in of {
            assert_eq!(time(ms), text);
        }
        assert_eq!(list(["a"]), "a");
        assert_eq!(list(["a", "b", "c"]), "a, b and c");
        assert_eq!(list(1..=10), "1, 2, 3, 4, 5, 6, 7, 8 and 2 more");
    }
}
