//! The output values of a step. Its command appends them to a file:
//!
//! ```text
//! version=1.2.3
//! notes<<END
//! two
//! lines
//! END
//! ```

use std::collections::BTreeMap;

use futures_util::FutureExt as _;
use longshore_engine::{Engine, StepFile};
use longshore_protocol::encoding::decode;
use longshore_protocol::features::{Split, UNSCORED_VALUE, VALUES_BYTES_MAX, VALUES_VARIABLE};
use longshore_supervisor::wire::NO_TESTS;

use super::problem::Problem;
use crate::state::context::Context;
use crate::step::task::{End, Task, in_time};

/// The checksum of a part's list of tests has 64 bits, as hexadecimal digits.
const CHECKSUM_BYTES: usize = 16;

pub(super) async fn read<E: Engine>(context: &Context<E>, task: &Task) -> Result<BTreeMap<String, String>, Problem> {
    if !task.job.spec.features.values {
        return Ok(BTreeMap::new());
    }
    let refused = |why: String| Problem::Own(format!("the file ${VALUES_VARIABLE} is refused: {why}"));
    let Some(file) = read_file(context, task, StepFile::Values, VALUES_BYTES_MAX).await? else {
        return Err(refused(format!("it has more than {VALUES_BYTES_MAX} bytes; hand out large data with `outputs`")));
    };
    let is_row = task.job.spec.features.row.is_some();
    let values = parse(&file).or_else(|why| only_unscored(&file).filter(|_| is_row).ok_or(why));
    let mut values = values.map_err(refused)?;
    if task.job.spec.features.split.is_some() {
        let report = read_file(context, task, StepFile::Checksum, CHECKSUM_BYTES + NO_TESTS.len()).await?;
        let report = report.and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default();
        let checksum = report.trim_end_matches(NO_TESTS);
        values.remove(Split::EMPTY_VALUE);
        values.extend(report.ends_with(NO_TESTS).then(|| (Split::EMPTY_VALUE.to_owned(), "true".to_owned())));
        values.extend((!checksum.is_empty()).then(|| (Split::CHECKSUM_VALUE.to_owned(), checksum.to_owned())));
    }
    let masker = task.masker();
    match values.iter().find(|(key, value)| masker.finds(format!("{key}={value}").as_bytes())) {
        Some((key, _)) => {
            Err(refused(format!("the value `{key}` contains a secret; give later steps the secret itself")))
        }
        None => Ok(values),
    }
}

/// Whether these are the values of a part without tests. Its command has not run, so its files are not expected.
pub(super) fn are_of_empty_part(task: &Task, values: &BTreeMap<String, String>) -> bool {
    task.job.spec.features.split.is_some() && values.contains_key(Split::EMPTY_VALUE)
}

async fn read_file<E: Engine>(
    context: &Context<E>,
    task: &Task,
    file: StepFile,
    bytes_max: usize,
) -> Result<Option<Vec<u8>>, Problem> {
    let read = || context.engine.read_file(task.workspace.container(), file, bytes_max);
    context.retrying("read_values", read).await.map_err(|error| Problem::of_engine(&error))
}

/// P9: waits until the step's output values fit within the size limit for results that the coordinator has not
/// acknowledged yet. If the task is stopped first, it reports no outputs.
pub(super) async fn wait_for_room<E: Engine>(context: &Context<E>, task: &mut Task, end: End) -> End {
    let Some(outputs) = task.outputs.take() else { return end };
    let room = || context.attempts.values.room_for(&outputs.values);
    task.values_room = if let Some(room) = room().now_or_never() {
        room
    } else {
        task.note("the result waits until the coordinator has stored the values of other steps").await;
        match in_time(&mut task.attempt.stop.clone(), room()).await {
            Ok(room) => room,
            Err(stopped) => return End { usage: end.usage, ..stopped },
        }
    };
    task.outputs = Some(outputs);
    end
}

/// Parses the file of output values. A later value replaces an earlier one. The error is for the step's author. It
/// quotes nothing, because the file may contain a secret.
fn parse(file: &[u8]) -> Result<BTreeMap<String, String>, String> {
    let text = decode(file.to_vec()).map_err(|_| "it is not UTF-8")?;
    if text.contains('\0') {
        return Err("it has a NUL character".to_owned());
    }
    // CR counts as a line ending only in a file without LF. Otherwise a CR is part of the value.
    let text = if text.contains('\n') { text } else { text.replace('\r', "\n") };
    let mut values = BTreeMap::new();
    let mut lines = (1..).zip(text.lines());
    while let Some((number, line)) = lines.next() {
        // Strip a byte order mark from every line, because some programs write one each time that they append.
        let line = line.trim_start_matches('\u{feff}');
        if line.trim().is_empty() {
            continue;
        }
        let (key, rest) = line.split_at(line.find(|c| !is_key_char(c)).unwrap_or(line.len()));
        let value = match (rest.strip_prefix('='), rest.strip_prefix("<<")) {
            (Some(value), _) if !key.is_empty() => value.to_owned(),
            (_, Some(end)) if !key.is_empty() && !end.is_empty() => read_until(&mut lines, end)
                .ok_or_else(|| format!("the value that begins in line {number} has no closing delimiter"))?,
            _ => {
                return Err(format!(
                    "line {number} is neither `key=value` nor `key<<END`; a key has letters, digits, `_` and `-`"
                ));
            }
        };
        values.insert(key.to_owned(), value);
    }
    Ok(values)
}

/// Reads from an invalid values file only the value that marks a data set row as unscored. A script can make the file
/// invalid by writing a multi-line API response as a value, and the row must not be scored as a wrong answer because of
/// that.
fn only_unscored(file: &[u8]) -> Option<BTreeMap<String, String>> {
    let text = String::from_utf8_lossy(file);
    let reason = text.lines().find_map(|line| line.strip_prefix(UNSCORED_VALUE)?.strip_prefix('='))?;
    Some([(UNSCORED_VALUE.to_owned(), reason.replace('\0', ""))].into())
}

fn is_key_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '-')
}

fn read_until<'a>(lines: impl Iterator<Item = (usize, &'a str)>, end: &str) -> Option<String> {
    let mut value = Vec::new();
    for (_, line) in lines {
        if line == end {
            return Some(value.join("\n"));
        }
        value.push(line);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_with_any_line_end_and_with_byte_order_marks() {
        let unix = "a=old\n\nurl=x?y=1<<2 \nnotes<<E=1\none\n\nb=2\nE=1\nnone<<E\nE\nempty=\n\u{feff}a=new";
        let expected = [("a", "new"), ("url", "x?y=1<<2 "), ("notes", "one\n\nb=2"), ("none", ""), ("empty", "")];
        let expected = BTreeMap::from(expected.map(|(key, value)| (key.to_owned(), value.to_owned())));
        for file in [unix.to_owned(), unix.replace('\n', "\r"), format!("\u{feff}{}\r\n", unix.replace('\n', "\r\n"))] {
            assert_eq!(parse(file.as_bytes()).as_ref(), Ok(&expected), "{file:?}");
        }
        let utf16: Vec<u8> = format!("\u{feff}{unix}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(parse(&utf16), Ok(expected));
        assert_eq!(parse(b""), Ok(BTreeMap::new()));
    }

    #[test]
    fn an_error_names_the_line_and_quotes_nothing() {
        for (file, why) in [
            (&b"a=1\nhunter2\n"[..], "line 2 is neither"),
            (b"=hunter2", "line 1 is neither"),
            (b"a b=hunter2", "line 1 is neither"),
            (b"a<<\nhunter2\n\n", "line 1 is neither"),
            (b"\na<<hunter2\nhunter2 \n", "begins in line 2 has no closing delimiter"),
            (b"a=\xff", "not UTF-8"),
            (b"a=\0", "NUL"),
        ] {
            let error = parse(file).unwrap_err();
            assert!(error.contains(why) && !error.contains("hunter2"), "{error}");
        }
    }
}
