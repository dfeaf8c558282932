//! Durations, sizes, counts and times as text.

use jiff::Timestamp;
use jiff::tz::TimeZone;
pub(crate) use longshore_wire::format::{
    bytes, count as number, duration, in_shell, outcome as outcome_text, percent, shell_quoted,
};

/// Formats a count with its noun, as in `1 step` or `3 steps`.
pub(crate) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Formats a number of rows, as in `1 row` or `12,000 rows`.
pub(crate) fn counted_rows(count: u64) -> String {
    format!("{} row{}", number(count), if count == 1 { "" } else { "s" })
}

/// Formats a timestamp like `2026-05-04 17:30:12` in the local time zone.
pub(crate) fn local_time(at_ms: u64) -> String {
    let time = i64::try_from(at_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.map_or_default(|time| time.to_zoned_datetime(TimeZone::system()).strftime("%Y-%m-%d %H:%M:%S").to_string())
}

/// Says how long ago something was, as in `5 min ago`.
pub(crate) fn ago(at_ms: u64) -> String {
    let minutes = longshore_protocol::process::wall_ms().saturating_sub(at_ms) / 60_000;
    let hours = minutes / 60;
    match (hours, minutes) {
        (0, 0) => "just now".to_owned(),
        (0, _) => format!("{minutes} min ago"),
        (1..48, _) => format!("{hours} h ago"),
        _ => format!("{} days ago", hours / 24),
    }
}

/// Formats a timestamp's date and time separately, like `2026-05-04` and `17:30:12.3` in the local time zone.
pub(crate) fn local_date_and_time(at_ms: u64) -> (String, String) {
    let seconds = local_time(at_ms);
    let (date, time) = seconds.split_once(' ').unwrap_or_default();
    (date.to_owned(), format!("{time}.{}", at_ms % 1_000 / 100))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_a_quoted_name_as_one_word() {
        assert_eq!(shell_quoted("Run unit tests"), "'Run unit tests'");
        assert_eq!(shell_quoted("Don't deploy"), r"'Don'\''t deploy'");
    }
}
