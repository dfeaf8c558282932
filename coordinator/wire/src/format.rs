//! Formats durations, sizes, numbers and names for the web UI and the terminal.

use longshore_core::view::RateRange;
use longshore_protocol::Outcome;

/// Says how a step has ended, as in `exit code 1`. The `Display` of an outcome is the notation of the protocol.
pub fn outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Failed { exit } => format!("exit code {exit}"),
        Outcome::Signaled { signal } => format!("signal {signal}"),
        Outcome::TimedOut => "timed out".to_owned(),
        Outcome::OomKilled => "out of memory".to_owned(),
        Outcome::Infra { stage, reason, .. } => format!("infra ({stage}): {reason}"),
        Outcome::Passed | Outcome::Error { .. } | Outcome::Cancelled { .. } | Outcome::Skipped { .. } => {
            outcome.to_string()
        }
    }
}

/// Quotes a step's name for a shell: it may hold spaces, or the brackets of a matrix step.
pub fn shell_quoted(name: &str) -> String {
    format!("'{}'", name.replace('\'', r"'\''"))
}

/// Quotes a word for the shell, if necessary.
pub fn in_shell(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|c| c.is_alphanumeric() || "_-./:=,+@".contains(c));
    if is_plain { word.to_owned() } else { shell_quoted(word) }
}

/// Formats a duration, as in `0.4 s`, `12.3 s`, `3 min 05 s`, `1 h 02 min`.
pub fn duration(ms: u64) -> String {
    let tenths = ms.saturating_add(50) / 100;
    let secs = ms.saturating_add(500) / 1_000;
    if tenths < 600 {
        format!("{}.{} s", tenths / 10, tenths % 10)
    } else if secs < 3_600 {
        format!("{} min {:02} s", secs / 60, secs % 60)
    } else {
        format!("{} h {:02} min", secs / 3_600, secs % 3_600 / 60)
    }
}

/// Formats a size in the units of pipeline files, as in `512 B`, `1.4 KiB`, `3 GiB`.
pub fn bytes(count: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut value = count as f64;
    let mut unit = 0;
    while value >= 1_023.95 && unit + 1 < UNITS.len() {
        value /= 1_024.0;
        unit += 1;
    }
    format!("{} {}", format!("{value:.1}").trim_end_matches(".0"), UNITS[unit])
}

/// Formats an integer with thousands separators, as in `1,234,567`.
pub fn count(number: u64) -> String {
    if number < 1_000 { number.to_string() } else { format!("{},{:03}", count(number / 1_000), number % 1_000) }
}

/// Formats a share from 0 to 1, as in `66.5%`. Never rounds up to `100.0%` or down to `0.0%`.
pub fn percent(share: f64) -> String {
    match share * 100.0 {
        percent if percent > 99.9 && percent < 100.0 => ">99.9%".to_owned(),
        percent if percent > 0.0 && percent < 0.1 => "<0.1%".to_owned(),
        percent => format!("{percent:.1}%"),
    }
}

/// Formats the rates that missing scores allow, as in `20.0% to 100.0%`. `None` if no score is missing.
pub fn rate_range(range: Option<RateRange>) -> Option<String> {
    range.filter(RateRange::is_open).map(|range| format!("{} to {}", percent(range.low), percent(range.high)))
}

/// Formats a number with about four significant digits: `0.6646`, `12.5`, `48211`, `1.500e-9`.
pub fn number(value: f64) -> String {
    if value != 0.0 && !(1e-3..1e12).contains(&value.abs()) {
        return format!("{value:.3e}");
    }
    let decimals = [1e3, 1e2, 1e1, 1.0, 1e-1, 1e-2].iter().filter(|limit| value.abs() < **limit).count();
    let text = format!("{value:.decimals$}");
    if decimals == 0 { text } else { text.trim_end_matches('0').trim_end_matches('.').to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_read_well_at_every_size() {
        let cases = [
            (0, "0.0 s"),
            (449, "0.4 s"),
            (12_345, "12.3 s"),
            (59_949, "59.9 s"),
            (59_950, "1 min 00 s"),
            (185_000, "3 min 05 s"),
            (3_599_499, "59 min 59 s"),
            (3_720_000, "1 h 02 min"),
        ];
        for (ms, text) in cases {
            assert_eq!(duration(ms), text, "{ms}");
        }
    }

    #[test]
    fn counts_shares_and_means_read_well() {
        assert_eq!([0, 999, 1_000, 10_020_003].map(count), ["0", "999", "1,000", "10,020,003"]);
        assert_eq!([0.0, 1e-6, 0.6646, 0.999_999, 1.0].map(percent), ["0.0%", "<0.1%", "66.5%", ">99.9%", "100.0%"]);
        let means = [0.0, 0.664_63, -12.5, 100.0, 48_210.7, 1.5e-9];
        assert_eq!(means.map(number), ["0", "0.6646", "-12.5", "100", "48211", "1.500e-9"]);
    }

    #[test]
    fn sizes_read_well() {
        let cases = [(0, "0 B"), (999, "999 B"), (1_400, "1.4 KiB"), (1_048_570, "1 MiB"), (500 << 20, "500 MiB")];
        for (count, text) in cases {
            assert_eq!(bytes(count), text, "{count}");
        }
    }
}
