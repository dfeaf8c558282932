//! The report: `report.json` for programs, a table for the terminal, and the two benchmark pages in `docs/`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use longshore_tests::services;

use crate::failure::Result;
use crate::figure::Entry;

/// The template of the page for users. It selects a figure by putting the figure's name in double braces.
const USER_TEMPLATE: &str = include_str!("page.md");

/// The template of the page that lists every figure with its goal.
const INTERNALS_TEMPLATE: &str = include_str!("internals.md");

/// The figures in the first table of the internals page, each with a short name for its baseline.
const HEADLINES: [(&str, &str); 16] = [
    ("project-cold", "BuildKit"),
    ("project-cold-containerd", "BuildKit"),
    ("project-first-edit", "BuildKit"),
    ("project-first-edit-containerd", "BuildKit"),
    ("project-unchanged", "BuildKit"),
    ("project-unchanged-containerd", "BuildKit"),
    ("snapshot-packages", "`docker commit`, `run`"),
    ("snapshot-packages-containerd", "`docker commit`, `run`"),
    ("move-packages", "`docker push`, `pull`, `run`"),
    ("move-packages-containerd", "`docker push`, `pull`, `run`"),
    ("fan64", "`docker run`"),
    ("rows-patch", "`docker run`"),
    ("commits", "Celery, Docker SDK"),
    ("noop", "Celery"),
    ("output", "`docker exec > /dev/null`"),
    ("idle-memory", "Celery"),
];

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

fn verdict(entry: &Entry, missed: &'static str) -> &'static str {
    match (entry.has_goal(), entry.holds) {
        (false, _) => "",
        (true, true) => "reached",
        (true, false) => missed,
    }
}

/// Formats a value with three significant digits, and at most three decimals.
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

/// Writes `docs/reference/benchmarks.md` and `docs/internals/benchmarks.md` from their templates.
pub(crate) fn write_pages(entries: &[Entry], machine: &str, runs: usize) -> Result<()> {
    let docs = services::root().join("docs");
    std::fs::write(docs.join("reference/benchmarks.md"), user_page(entries, machine, runs))?;
    std::fs::write(docs.join("internals/benchmarks.md"), internals_page(entries, machine, runs))?;
    Ok(())
}

/// Replaces each figure's name in the template with three table cells: the value, the baseline and the ratio.
fn user_page(entries: &[Entry], machine: &str, runs: usize) -> String {
    let mut text = USER_TEMPLATE.replace("{{machine}}", machine.trim_end()).replace("{{runs}}", &runs.to_string());
    for entry in entries {
        let unit = &entry.unit;
        // The page for users has only throughputs and times.
        let is_slower = if unit.ends_with("/s") { entry.ratio < 1.0 } else { entry.ratio > 1.0 };
        let note = if is_slower { " (**slower**)" } else { "" };
        let cells = format!(
            "{} {unit} | {} {unit} | {}{note}",
            figure(entry.value),
            figure(entry.baseline_value),
            figure(entry.ratio),
        );
        text = text.replace(&["{{", entry.name.as_str(), "}}"].concat(), &cells);
    }
    text
}

/// An entry on the page. Its number is the same in the tables and in the lists.
struct Line<'a> {
    number: usize,
    entry: &'a Entry,
    /// The short name of its baseline, if it is one of the [`HEADLINES`].
    rival: Option<&'static str>,
}

fn internals_page(entries: &[Entry], machine: &str, runs: usize) -> String {
    let lines = lines(entries);
    let (headlines, others) = lines.split_at(lines.partition_point(|line| line.rival.is_some()));
    INTERNALS_TEMPLATE
        .replace("{{headlines}}", markdown(headlines).trim_end())
        .replace("{{others}}", markdown(others).trim_end())
        .replace("{{baselines}}", baselines(&lines).trim_end())
        .replace("{{limits}}", limits(&lines).trim_end())
        .replace("{{machine}}", machine.trim_end())
        .replace("{{long}}", &long_rows(&lines))
        .replace("{{runs}}", &runs.to_string())
}

/// Numbers the headlines first, then the other entries in their own order.
fn lines(entries: &[Entry]) -> Vec<Line<'_>> {
    let rank = |entry: &Entry| HEADLINES.iter().position(|(name, _)| *name == entry.name);
    let mut sorted: Vec<&Entry> = entries.iter().collect();
    sorted.sort_by_key(|entry| rank(entry).unwrap_or(HEADLINES.len()));
    let line = |(number, entry)| Line { number, entry, rival: rank(entry).map(|rank| HEADLINES[rank].1) };
    (1..).zip(sorted).map(line).collect()
}

/// A table for the page. A value that is compared with two baselines is printed only in its first line.
fn markdown(lines: &[Line<'_>]) -> String {
    let mut text =
        String::from("| | figure | Longshore | baseline | ratio | goal | |\n|---|---|---|---|---|---|---|\n");
    for (index, &Line { number, entry, rival }) in lines.iter().enumerate() {
        let Entry { title, unit, goal, .. } = entry;
        let same = |line: &&Line<'_>| line.entry.value.to_bits() == entry.value.to_bits() && line.entry.unit == *unit;
        let value = match lines[..index].iter().find(same) {
            Some(first) => format!("as in row {}", first.number),
            None => format!("{} {unit}", figure(entry.value)),
        };
        let rival = rival.map_or_default(|rival| format!(" ({rival})"));
        let _ = writeln!(
            text,
            "| {number} | {title} | {value} | {} {unit}{rival} | {} | {goal} | {} |",
            figure(entry.baseline_value),
            figure(entry.ratio),
            verdict(entry, "**missed**"),
        );
    }
    text
}

/// Lists the table numbers of the figures that were measured only once.
fn long_rows(lines: &[Line<'_>]) -> String {
    let numbers = lines.iter().filter(|line| line.entry.is_long).map(|line| line.number.to_string());
    numbers.collect::<Vec<_>>().join(", ")
}

/// The list of baselines. Settings that several figures share are printed only for the first figure.
fn baselines(lines: &[Line<'_>]) -> String {
    let mut text = String::new();
    let mut first_with = BTreeMap::new();
    for &Line { number, entry, .. } in lines {
        let (baseline, settings) = entry.baseline.split_once(": ").unwrap_or((&entry.baseline, ""));
        let first = *first_with.entry(settings).or_insert(number);
        let _ = if first == number {
            writeln!(text, "{number}. The baseline is {baseline}. {settings}")
        } else {
            writeln!(text, "{number}. The baseline is {baseline}. The setup is the same as in row {first}.")
        };
    }
    text
}

/// The list of missed goals. A reason that several figures share is printed only for the first figure.
fn limits(lines: &[Line<'_>]) -> String {
    let mut text = String::new();
    let mut first_with = BTreeMap::new();
    for &Line { number, entry, .. } in lines.iter().filter(|line| !line.entry.holds) {
        let limit = entry.limit.as_deref().unwrap_or("unknown");
        let first = *first_with.entry(limit).or_insert(number);
        let limit = if first == number { limit.to_owned() } else { format!("See the explanation for row {first}") };
        let _ = writeln!(text, "- **Row {number}**, {}. {limit}.", entry.title);
    }
    if text.is_empty() { "Every goal was reached.".to_owned() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figure::{Figure, Goal, Pair};
    use crate::rows::Name;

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
        for mark in ["headlines", "others", "baselines", "limits", "machine", "long", "runs"] {
            assert_eq!(INTERNALS_TEMPLATE.matches(&["{{", mark, "}}"].concat()).count(), 1, "{mark}");
        }
        assert!(
            markdown(&lines(&entries()))
                .contains("| 2 | a chain of steps | 1.50 s | 2.00 s | 0.750 | ratio <= 0.5 | **missed** |")
        );
    }

    #[test]
    fn the_page_for_users_is_filled_in_and_marks_losses() {
        let runs = vec![Pair { value: 1.0, baseline: 2.0 }; 5];
        let figures = Name::ALL.iter().flat_map(|row| row.figures());
        let entries: Vec<Entry> = figures.map(|figure| Entry::of(figure, runs.clone(), "")).collect();
        let text = user_page(&entries, "a machine", 5);
        assert!(!text.contains("{{"), "{text}");
        assert!(text.contains("| 1.00 s | 2.00 s | 0.500 |"), "{text}");
        assert!(text.contains("| 1.00 rows/s | 2.00 rows/s | 0.500 (**slower**) |"), "{text}");
    }

    #[test]
    fn each_headline_is_a_figure() {
        for (name, _) in HEADLINES {
            assert!(Name::ALL.iter().flat_map(|row| row.figures()).any(|figure| figure.name == name), "{name}");
        }
    }

    #[test]
    fn the_page_opens_with_the_headlines_and_says_each_thing_once() {
        let mut entries = entries();
        entries.push(Entry { is_long: true, ..entries[1].clone() });
        entries.push(Entry { name: "noop".to_owned(), value: 0.25, ..entries[0].clone() });
        let text = internals_page(&entries, "a machine", 5);
        let (opening, rest) = text.split_once("## Other figures").unwrap();
        assert!(opening.contains("| 1 | a chain of steps | 0.250 s | 2.00 s (Celery) |"), "{text}");
        assert!(rest.contains("| 4 | a chain of steps | as in row 3 |"), "{text}");
        assert!(opening.contains("Rows 4 take minutes"), "{text}");
        for once in ["0.250 s", "0.500 s", "1.50 s", "by default", "the disk is slow"] {
            assert_eq!(text.matches(once).count(), 1, "{once} in {text}");
        }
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
