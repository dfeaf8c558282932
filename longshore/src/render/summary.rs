//! Formats the summary of a step's results as text. Row keys, fields, output values and log lines come from the user,
//! and can contain any characters.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use longshore_core::view::Verdict;
use longshore_wire::format::rate_range;
use longshore_wire::results::record::Record;
use longshore_wire::results::summary::{Counts, PassAtK, Scores, Summary};

use super::format::{counted_rows, number, percent};
use super::rows::{POSSIBLE_RATE, VERDICTS, cell, paint};
use super::sanitize::sanitize;
use super::steps::printable_cell;
use super::style::{Colour, Style};
use super::table::Table;

/// How many failed, slow or flaky rows are named. `--output json` and `--format` have more.
pub(crate) const NAMED_MAX: u8 = 5;

/// Keys are truncated so that a key and its row's last log line fit on one line of a wide terminal.
const NAME_CHARS_MAX: usize = 60;
const WORDS_CHARS_MAX: usize = 100;

/// In the table of grouped results, the maximum number of columns that show the mean of an output value.
const MEANS_MAX: usize = 4;

/// A line of a table of scores.
struct Line<'a> {
    name: String,
    scores: &'a Scores,
    /// How many rows have no result yet.
    left: u64,
}

/// Formats the table of scores, with a line for each step.
pub(crate) fn steps_table(summaries: &[Summary], style: Style) -> String {
    let lines = summaries.iter().map(|it| Line { name: it.step.to_string(), scores: &it.scores, left: it.pending });
    scores_table("step", &lines.collect::<Vec<_>>(), &[], style)
}

/// Formats the part of a step's summary that follows the table of scores. `not_passed` holds the step's first rows for
/// each verdict other than `passed`.
pub(crate) fn details(
    summary: &Summary,
    by: Option<&str>,
    not_passed: &[(Verdict, Vec<Record>)],
    style: Style,
) -> String {
    let mut parts = vec![notes(summary, style), means_table(&summary.scores)];
    parts.extend(by.map(|field| groups_table(summary, field, style)));
    let list = |title: String, all: u64, rows: &[Record], text: fn(&Record) -> String| {
        rows_list(&title, all, rows.iter().map(|row| (row_label(row, summary.repeat > 1), text(row))), style)
    };
    for (verdict, rows) in not_passed {
        parts.push(list(
            paint(*verdict, verdict.word(), style),
            count(&summary.scores.counts, *verdict),
            rows,
            last_words,
        ));
    }
    let attempts = |row: &Record| format!("passed in attempt {}", row.attempts);
    parts.push(list(style.paint(Colour::Yellow, "flaky"), summary.flaky_count, &summary.flaky, attempts));
    let seconds = |row: &Record| format!("{:.3} s", row.seconds.unwrap_or_default());
    parts.push(list("slowest".to_owned(), 0, &summary.slowest, seconds));
    parts.retain(|part| !part.is_empty());
    if parts.is_empty() {
        return String::new();
    }
    let mut text = format!("\n{}\n", style.paint(Colour::Bold, summary.step.as_str()));
    for line in parts.join("\n").lines() {
        let _ = writeln!(text, "{}{line}", if line.is_empty() { "" } else { "  " });
    }
    text
}

/// Formats a row's label, as in `HumanEval/3` or `HumanEval/3 (repeat 2)`.
pub(super) fn row_label(row: &Record, with_repeat: bool) -> String {
    let key = printable_cell(&row.key, NAME_CHARS_MAX);
    if with_repeat { format!("{key} (repeat {})", row.repeat) } else { key }
}

/// Formats how a row ended, followed by its last log line, as in `exit code 1: AssertionError`.
pub(super) fn last_words(row: &Record) -> String {
    let line = row.last_line.as_ref().map(|line| format!(": {}", sanitize(line.as_bytes(), false)));
    printable_cell(&(row.ending() + &line.unwrap_or_default()), WORDS_CHARS_MAX)
}

/// The table of scores. The `infra` column is always shown, next to `passed` and `failed`.
fn scores_table(head: &str, lines: &[Line<'_>], means: &[&str], style: Style) -> String {
    let is_shown = |verdict: &Verdict| {
        *verdict <= Verdict::Infra || lines.iter().any(|line| count(&line.scores.counts, *verdict) > 0)
    };
    let verdicts: Vec<Verdict> = VERDICTS.into_iter().filter(is_shown).collect();
    let has_left = lines.iter().any(|line| line.left > 0);
    let ks: BTreeSet<u32> = lines.iter().flat_map(|line| &line.scores.pass_at_k).map(|estimate| estimate.k).collect();
    let words = ["rows"].into_iter().chain(verdicts.iter().map(|verdict| verdict.word()));
    let words = words.chain(has_left.then_some("left")).chain(["pass rate"]);
    let has_missing = lines.iter().any(|line| rate_range(line.scores.counts.rate_range()).is_some());
    let words = words.chain(has_missing.then_some(POSSIBLE_RATE)).chain(["95% interval"]);
    let mut heads: Vec<String> = words.map(str::to_owned).collect();
    heads.extend(ks.iter().map(|k| format!("pass@{k}")));
    heads.extend(means.iter().map(|name| format!("mean {}", printable_cell(name, NAME_CHARS_MAX))));
    let mut table = Table::new([head]).right(heads.iter().map(String::as_str));
    for Line { name, scores: Scores { counts, pass_rate, pass_at_k, means: values, .. }, left } in lines {
        let mut cells = vec![name.clone(), number(counts.total() + left)];
        cells.extend(verdicts.iter().map(|verdict| cell(*verdict, count(counts, *verdict), style)));
        cells.extend(has_left.then(|| number(*left)));
        cells.push(pass_rate.map_or_default(|it| style.paint(Colour::Bold, &percent(it.rate))));
        cells.extend(has_missing.then(|| rate_range(counts.rate_range()).unwrap_or_default()));
        cells.push(pass_rate.map_or_default(|it| format!("{} to {}", percent(it.low), percent(it.high))));
        let at = |k: &u32| pass_at_k.iter().find(|estimate| estimate.k == *k).map(pass_at_k_cell);
        cells.extend(ks.iter().map(|k| at(k).unwrap_or_default()));
        cells.extend(means.iter().map(|name| values.get(*name).map_or_default(|it| decimal(it.mean))));
        table.row(cells);
    }
    table.render()
}

/// Formats an estimate with the range that missing scores allow, as in `50.0% (25.0% to 75.0%)`.
fn pass_at_k_cell(estimate: &PassAtK) -> String {
    // The estimate leaves out the rows with fewer than k scores, so it can differ even from a range of one value.
    let range = estimate.range().filter(|it| it.is_open() || percent(it.low) != percent(estimate.rate));
    let range = range.map(|range| format!(" ({} to {})", percent(range.low), percent(range.high)));
    percent(estimate.rate) + &range.unwrap_or_default()
}

fn groups_table(summary: &Summary, field: &str, style: Style) -> String {
    let name = |value: Option<&str>| printable_cell(value.unwrap_or("(none)"), NAME_CHARS_MAX);
    let lines = summary.groups.iter().map(|it| Line { name: name(it.value.as_deref()), scores: &it.scores, left: 0 });
    let means: Vec<&str> = summary.scores.means.keys().take(MEANS_MAX).map(String::as_str).collect();
    let mut text = scores_table(&name(Some(field)), &lines.collect::<Vec<_>>(), &means, style);
    if summary.ungrouped > 0 {
        let _ = writeln!(text, "and {} with other values", counted_rows(summary.ungrouped));
    }
    text
}

fn means_table(scores: &Scores) -> String {
    if scores.means.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["value"]).right(["mean", "min", "max", "rows"]);
    for (name, it) in &scores.means {
        let name = printable_cell(name, NAME_CHARS_MAX);
        table.row([name, decimal(it.mean), decimal(it.min), decimal(it.max), number(it.count)]);
    }
    table.render()
}

/// Formats the caveats that a reader needs to interpret the rates, such as which rows were left out.
fn notes(summary: &Summary, style: Style) -> String {
    let Scores { counts, pass_at_k, .. } = &summary.scores;
    let mut notes = Vec::new();
    if counts.scored() < counts.total() {
        notes.push(format!("rates and means count only the {} that passed or failed", counted_rows(counts.scored())));
    }
    if let Some(range) = rate_range(counts.rate_range()) {
        notes.push(format!(
            "with the {} without a score, the pass rate could be {range}",
            counted_rows(counts.infra + counts.unscored)
        ));
    }
    notes.extend(summary.assumptions.iter().map(|assumption| format!("in the data file, {assumption}")));
    if let Some(samples) = summary.samples.filter(|samples| samples.fewest < samples.most) {
        let range = format!("{} to {}", samples.fewest, samples.most);
        notes.push(format!("tasks have {range} samples: the pass rate weighs each sample alike, pass@k each task"));
    }
    let rows = summary.total.unwrap_or(0) / u64::from(summary.repeat.max(1));
    let keys = summary.samples.map_or(rows, |samples| samples.tasks);
    for estimate in pass_at_k.iter().filter(|estimate| estimate.rows < keys && summary.pending == 0) {
        let lacking = keys - estimate.rows;
        let left_out = match summary.samples {
            Some(_) => format!("{} of {} tasks with too few scored samples", number(lacking), number(keys)),
            None => format!("{} with too few scored repeats", counted_rows(lacking)),
        };
        notes.push(format!("pass@{} leaves out {left_out}", estimate.k));
    }
    for (name, mean) in summary.scores.means.iter().filter(|(_, mean)| mean.count < counts.scored()) {
        let name = printable_cell(name, NAME_CHARS_MAX);
        let lacking = counted_rows(counts.scored() - mean.count);
        notes.push(format!("the mean of {name} leaves out {lacking} without a number"));
    }
    if summary.tried_again > 0 {
        notes.push(format!("{} had more than one try; the last one counts", counted_rows(summary.tried_again)));
    }
    if summary.restarted > 0 {
        notes.push(format!(
            "{} restarted after a loss of files; the last answer counts",
            counted_rows(summary.restarted)
        ));
    }
    if summary.out_of_memory > 0 {
        notes.push(format!("in {} a process was killed for lack of memory", counted_rows(summary.out_of_memory)));
    }
    for host in summary.hosts.iter().filter(|host| host.suspect) {
        let name = printable_cell(&host.host, NAME_CHARS_MAX);
        let infra = number(host.infra);
        let all = number(host.attempts);
        notes.push(format!("on {name}, {infra} of {all} attempts ended as infra: far more than on the other hosts"));
    }
    let mut text: String = notes.iter().map(|note| style.paint(Colour::Yellow, note) + "\n").collect();
    if summary.cached > 0 {
        let _ = writeln!(text, "{} from the cache", counted_rows(summary.cached));
    }
    text
}

/// Lists `rows` under a title, each with a description. `all` is the total, including rows that are not listed.
fn rows_list(title: &str, all: u64, rows: impl Iterator<Item = (String, String)>, style: Style) -> String {
    let rows: Vec<_> = rows.take(NAMED_MAX.into()).collect();
    if rows.is_empty() {
        return String::new();
    }
    let more = all.saturating_sub(rows.len() as u64);
    let mut table = Table::new([title, ""]);
    for (label, text) in rows {
        table.row([format!("  {label}"), text]);
    }
    if more > 0 {
        table.row([style.paint(Colour::Dim, &format!("  and {} more", number(more))), String::new()]);
    }
    table.render()
}

fn count(counts: &Counts, verdict: Verdict) -> u64 {
    match verdict {
        Verdict::Passed => counts.passed,
        Verdict::Failed => counts.failed,
        Verdict::Infra => counts.infra,
        Verdict::Unscored => counts.unscored,
        Verdict::Skipped => counts.skipped,
        Verdict::Cancelled => counts.cancelled,
    }
}

/// Formats a number with four significant digits, but keeps all digits before the decimal point.
fn decimal(value: f64) -> String {
    let size = value.abs();
    if size > 0.0 && !(1e-4..1e15).contains(&size) {
        return format!("{value:.3e}");
    }
    let decimals = [1e3, 1e2, 1e1, 1.0, 1e-1, 1e-2, 1e-3].iter().filter(|bound| size < **bound).count();
    let text = format!("{value:.decimals$}");
    if decimals == 0 { text } else { text.trim_end_matches('0').trim_end_matches('.').to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mean_keeps_four_digits_at_any_size() {
        let values = [0.0, 100.0, -2.5, 2.0 / 3.0, 0.001_234_56, 123_456.7, 1e-9];
        assert_eq!(values.map(decimal), ["0", "100", "-2.5", "0.6667", "0.001235", "123457", "1.000e-9"]);
    }
}
