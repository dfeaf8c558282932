//! The report: `report.json` for programs, a table for the terminal, and the page `docs/reference/benchmarks.md`.

use std::fmt::Write as _;
use std::path::Path;

use longshore_tests::services;

use crate::failure::Result;
use crate::figure::Entry;

const TEMPLATE: &str = include_str!("page.md");

/// The table for the terminal. The baselines follow below it, by number.
pub(crate) fn table(entries: &[Entry]) -> String {
    let width = entries.iter().map(|entry| entry.title.chars().count()).max().unwrap_or(0);
    let mut text = String::new();
    for (number, entry) in (1..).zip(entries) {
        let _ = writeln!(
            text,
            "{number:>2}  {:<width$}  {:>10} {:<7} | {:>10}  x {:>7}  {:<14} {}",
            entry.title,
            figure(entry.value),
            entry.unit,
            figure(entry.baseline_value),
            figure(entry.ratio),
            entry.goal,
            verdict(entry, "MISSED"),
        );
    }
    text += "\nbaselines:\n";
    for (number, entry) in (1..).zip(entries) {
        let _ = writeln!(text, "{number:>2}  {}", entry.baseline);
    }
    for entry in entries.iter().filter(|entry| !entry.holds) {
        let limit = entry.limit.as_deref().unwrap_or("unknown");
        let profile = entry.profile.as_deref().unwrap_or("none");
        let _ = write!(text, "\n{}: {}\n  limit: {limit}\n  profile: {profile}\n", entry.name, entry.title);
    }
    text
}

/// The table for the page.
fn markdown(entries: &[Entry]) -> String {
    let mut text =
        String::from("| | figure | Longshore | baseline | ratio | goal | |\n|---|---|---|---|---|---|---|\n");
    for (number, entry) in (1..).zip(entries) {
        let _ = writeln!(
            text,
            "| {number} | {} | {} {} | {} {} | {} | {} | {} |",
            entry.title,
            figure(entry.value),
            entry.unit,
            figure(entry.baseline_value),
            entry.unit,
            figure(entry.ratio),
            entry.goal,
            verdict(entry, "**missed**"),
        );
    }
    text
}

fn verdict(entry: &Entry, missed: &'static str) -> &'static str {
    match (entry.has_goal(), entry.holds) {
        (false, _) => "",
        (true, true) => "reached",
        (true, false) => missed,
    }
}

/// Three significant digits, and at most three decimals.
fn figure(value: f64) -> String {
    match value.abs() {
        large if large >= 100.0 => format!("{value:.0}"),
        middle if middle >= 10.0 => format!("{value:.1}"),
        small if small >= 1.0 => format!("{value:.2}"),
        _ => format!("{value:.3}"),
    }
}

/// Writes `report.json`, an array of entries.
pub(crate) fn write_json(file: &Path, entries: &[Entry]) -> Result<()> {
    Ok(std::fs::write(file, serde_json::to_string_pretty(entries)? + "\n")?)
}

/// Writes `docs/reference/benchmarks.md` from its template.
pub(crate) fn write_page(entries: &[Entry], machine: &str, runs: usize) -> Result<()> {
    let baselines = (1..).zip(entries).map(|(number, entry)| format!("{number}. {}\n", entry.baseline));
    let missed = entries.iter().filter(|entry| !entry.holds);
    let limits: Vec<String> = missed
        .map(|entry| format!("- **{}**: {}\n", entry.title, entry.limit.as_deref().unwrap_or("unknown")))
        .collect();
    let limits = limits.concat();
    let limits = if limits.is_empty() { "Every goal was reached.\n".to_owned() } else { limits };
    let page = TEMPLATE
        .replace("{{table}}", markdown(entries).trim_end())
        .replace("{{baselines}}", baselines.collect::<String>().trim_end())
        .replace("{{limits}}", limits.trim_end())
        .replace("{{machine}}", machine.trim_end())
        .replace("{{runs}}", &runs.to_string());
    Ok(std::fs::write(services::root().join("docs/reference/benchmarks.md"), page)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figure::{Figure, Goal, Pair};

    fn entries() -> Vec<Entry> {
        let figure = Figure {
            name: "chain",
            title: "a chain of steps",
            unit: "s",
            baseline: "something else",
            goal: Goal::RatioAtMost(0.5),
            limit: Some("the disk is slow"),
        };
        let runs = |value| vec![Pair { value, baseline: 2.0 }; 5];
        vec![Entry::of(&figure, runs(0.5), "by default"), Entry::of(&figure, runs(1.5), "by default")]
    }

    #[test]
    fn the_table_shows_which_goals_were_missed_and_why() {
        let text = table(&entries());
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[0].contains("0.500 s") && lines[0].ends_with("reached"), "{text}");
        assert!(lines[1].contains("0.750") && lines[1].ends_with("MISSED"), "{text}");
        assert!(text.contains("something else: by default") && text.contains("limit: the disk is slow"), "{text}");
    }

    #[test]
    fn the_template_has_each_mark_once() {
        for mark in ["{{table}}", "{{baselines}}", "{{limits}}", "{{machine}}", "{{runs}}"] {
            assert_eq!(TEMPLATE.matches(mark).count(), 1, "{mark}");
        }
        assert!(
            markdown(&entries())
                .contains("| 2 | a chain of steps | 1.50 s | 2.00 s | 0.750 | ratio <= 0.5 | **missed** |")
        );
    }

    #[test]
    fn a_report_is_an_array_of_objects_with_the_agreed_keys() {
        let json = serde_json::to_value(entries()).unwrap();
        for key in ["name", "value", "unit", "baseline", "baseline_value", "ratio", "goal", "holds", "runs"] {
            assert!(json[0].get(key).is_some(), "{key}");
        }
        assert!(json[0].get("limit").is_none() && json[1]["limit"] == "the disk is slow");
    }
}
