//! The result of running one step once for one data row.

use std::borrow::Cow;
use std::collections::BTreeMap;

use longshore_core::view::{RowView, Verdict};
use longshore_pipeline::{RowId, json_members};
use longshore_protocol::{Outcome, StepName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Number, Value};

/// The largest integer that is reported as a number. JavaScript and spreadsheets round larger integers.
const EXACT_INTEGER_MAX: u64 = 1 << 53;

/// The result of running one step once for one data row. A row that is repeated has one record for each repeat.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RowRecord")]
#[expect(clippy::struct_excessive_bools, reason = "independent fields of the API")]
pub struct Record {
    /// The step to which the row belongs.
    pub step: StepName,
    /// The row's key.
    pub key: String,
    /// Which repeat of the row this is, from 1.
    pub repeat: u32,
    /// The row's position in its data set, counted from 1.
    pub number: u64,
    /// The step name to use when requesting this row's logs, outputs or explanation, such as `solve#17`.
    pub name: StepName,
    /// The `kind` of the row's outcome, such as `timed_out`. `None` while the row is unfinished.
    pub outcome: Option<String>,
    /// How the result counts in the score. `None` while the row is unfinished.
    pub verdict: Option<Verdict>,
    /// The command's exit code, if the row's outcome is `passed` or `failed`.
    pub exit: Option<u8>,
    /// A human-readable explanation of the outcome, if there is more to say than its kind and the exit code.
    pub reason: Option<String>,
    /// The last line that the row printed, if the row did not pass.
    pub last_line: Option<String>,
    /// What the row wrote to `$LONGSHORE_OUTPUT`: numbers and strings. `007`, `1e400` and integers beyond 2^53 are
    /// strings.
    pub values: BTreeMap<String, Value>,
    /// The original text of numbers that a program may print differently, such as `3.10` and `0.00001`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub as_written: BTreeMap<String, String>,
    /// The number of attempts, including those before a retry of the run.
    pub attempts: u32,
    /// How long the command ran in the last attempt.
    pub seconds: Option<f64>,
    /// The row's peak memory use. Without a memory cgroup, this is the peak of its largest process.
    pub peak_memory_bytes: Option<u64>,
    /// The CPU time that the row used.
    pub cpu_seconds: Option<f64>,
    /// The host that ran the row's last attempt.
    pub host: Option<String>,
    /// Whether the row reused the cached result of an identical row.
    pub cached: bool,
    /// Whether the row passed after an earlier failure.
    pub flaky: bool,
    /// Whether the row was retried after a failure, by a `retry` rule or on request.
    #[serde(default)]
    pub tried_again: bool,
    /// Whether the row started again from its first step, because its files were lost.
    #[serde(default)]
    pub restarted: bool,
    /// Whether the kernel killed one of the row's processes for lack of memory, even if the command continued.
    #[serde(default)]
    pub out_of_memory: bool,
    /// The row's input fields. An export has all of them. Other responses have only the short fields that are not lists
    /// or objects.
    pub fields: BTreeMap<String, Value>,
    /// The JSON that an export writes in place of `fields`. It is never parsed, because parsing would round long
    /// numbers.
    #[serde(skip)]
    pub whole_row: Option<String>,
}

impl Record {
    /// The record of a row that has begun.
    pub fn of(row: RowView) -> Self {
        let seconds = row.exec_ms().map(to_seconds);
        let RowView {
            of,
            id,
            key,
            fields,
            verdict,
            host,
            earlier_attempts,
            flaky,
            tried_again,
            restarted,
            last_line,
            view,
            ..
        } = row;
        let usage = view.attempts.last().and_then(|last| last.usage);
        let observed = view.attempts.last().and_then(|last| last.observed.as_ref());
        // Report the outcome only once the row has a verdict, because the outcome is not final before then.
        let outcome = view.outcome.as_ref().filter(|_| verdict.is_some());
        let mut record = Self {
            outcome: outcome.map(|outcome| outcome.word().to_owned()),
            verdict,
            exit: outcome.and_then(exit),
            reason: outcome.and_then(reason),
            last_line,
            attempts: earlier_attempts.saturating_add(u32::try_from(view.attempts.len()).unwrap_or(u32::MAX)),
            seconds,
            peak_memory_bytes: usage.map(|usage| usage.peak_memory_bytes.unwrap_or(usage.max_rss_bytes)),
            cpu_seconds: usage.map(|usage| to_seconds(usage.user_ms + usage.system_ms)),
            host,
            cached: view.cached,
            flaky,
            tried_again: tried_again || flaky,
            restarted,
            out_of_memory: outcome == Some(&Outcome::OomKilled) || observed.is_some_and(|it| it.has_memory_kill()),
            ..Self::empty(of, id, key, fields)
        };
        for (name, text) in view.outputs.map_or_default(|outputs| outputs.values) {
            let Some(number) = number(&text) else {
                record.values.insert(name, Value::String(text));
                continue;
            };
            // Languages disagree on when to print a float with an exponent.
            let is_extreme = |it: f64| number.is_f64() && it != 0.0 && !(1e-4..1e16).contains(&it.abs());
            if number.to_string() != text || number.as_f64().is_some_and(is_extreme) {
                record.as_written.insert(name.clone(), text);
            }
            record.values.insert(name, Value::Number(number));
        }
        record
    }

    /// The record of a row without a result.
    pub fn empty(step: StepName, id: RowId, key: String, fields: BTreeMap<String, Value>) -> Self {
        Self {
            name: id.name(&step),
            step,
            key,
            repeat: id.repeat,
            number: id.number,
            outcome: None,
            verdict: None,
            exit: None,
            reason: None,
            last_line: None,
            values: BTreeMap::new(),
            as_written: BTreeMap::new(),
            attempts: 0,
            seconds: None,
            peak_memory_bytes: None,
            cpu_seconds: None,
            host: None,
            cached: false,
            flaky: false,
            tried_again: false,
            restarted: false,
            out_of_memory: false,
            fields,
            whole_row: None,
        }
    }

    /// Iterates over all input fields of the data row, as pairs of name and raw JSON.
    pub fn whole_fields(&self) -> impl Iterator<Item = (String, &str)> {
        json_members(self.whole_row.as_deref().unwrap_or_default())
    }

    /// Returns the output value with this name, spelled exactly as the row's command wrote it.
    pub fn written(&self, name: &str) -> Option<Cow<'_, str>> {
        self.as_written.get(name).map(Cow::from).or_else(|| self.values.get(name).map(text_of))
    }

    /// Describes how the row ended: `exit code 1`, `timed out`, or the reason.
    pub fn ending(&self) -> String {
        match (&self.reason, self.exit, &self.outcome) {
            (Some(reason), ..) => reason.clone(),
            (None, Some(exit), _) => format!("exit code {exit}"),
            (None, None, Some(outcome)) if outcome == Outcome::OomKilled.word() => "out of memory".to_owned(),
            (None, None, Some(outcome)) => outcome.replace('_', " "),
            (None, None, None) => "open".to_owned(),
        }
    }
}

/// Formats a JSON value as text. A string is returned without quotes.
pub fn text_of(value: &Value) -> Cow<'_, str> {
    value.as_str().map_or_else(|| value.to_string().into(), Cow::Borrowed)
}

/// Parses an output value as a number. Accepts JSON number syntax, and fractions without a leading zero (`.5`), which
/// `bc` prints. Returns `None` if a double cannot hold the number.
pub(super) fn number(text: &str) -> Option<Number> {
    let (sign, unsigned) = text.split_at(usize::from(text.starts_with('-')));
    let is_json =
        if unsigned.starts_with('.') { format!("{sign}0{unsigned}") } else { text.to_owned() }.parse::<Number>();
    is_json.ok()?;
    if unsigned.bytes().all(|byte| byte.is_ascii_digit()) {
        return text
            .parse::<i64>()
            .ok()
            .filter(|integer| integer.unsigned_abs() <= EXACT_INTEGER_MAX)
            .map(Number::from);
    }
    // The standard library rounds correctly; serde_json may be off in the last digit.
    let float: f64 = text.parse().ok()?;
    let is_zero = unsigned.bytes().take_while(|byte| !b"eE".contains(byte)).all(|byte| b"0.".contains(&byte));
    Number::from_f64(float).filter(|_| is_zero || float.is_normal())
}

fn to_seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

fn exit(outcome: &Outcome) -> Option<u8> {
    match outcome {
        Outcome::Passed => Some(0),
        Outcome::Failed { exit } => Some(*exit),
        _ => None,
    }
}

/// Describes an outcome for people. `None` if its kind and exit code already say everything.
pub fn reason(outcome: &Outcome) -> Option<String> {
    match outcome {
        Outcome::Passed | Outcome::Failed { .. } | Outcome::TimedOut | Outcome::OomKilled => None,
        Outcome::Signaled { signal } => Some(format!("signal {signal}")),
        Outcome::Error { reason } | Outcome::Infra { reason, .. } => Some(reason.clone()),
        Outcome::Cancelled { .. } | Outcome::Skipped { .. } => Some(outcome.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_double_holds_is_a_number() {
        let numbers = [("7", "7"), ("-7", "-7"), ("0.25", "0.25"), ("3.10", "3.1"), ("-.5", "-0.5"), ("1e3", "1000.0")];
        for (text, json) in numbers.into_iter().chain([("0.00", "0.0"), ("9007199254740992", "9007199254740992")]) {
            assert_eq!(number(text).map(|number| number.to_string()).as_deref(), Some(json), "{text}");
        }
        let large = ["9007199254740993", "123456789012345678901234567890", "1e400", "1e-400"];
        for text in ["", "-", ".", "007", "+1", " 1", "1 ", "1.", "1,5", "0x10", "NaN", "inf"].into_iter().chain(large)
        {
            assert_eq!(number(text), None, "{text}");
        }
    }
}
