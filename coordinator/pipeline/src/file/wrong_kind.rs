//! Hints for a value of the wrong kind, such as a number in place of a list.
//!
//! A hint either repairs the user's value or shows the `examples` of the key's schema. A key whose strings have their
//! own syntax must have `examples`, because otherwise a number or a boolean is told to use quotes. The test `hints`
//! follows these hints for every key of the schema.

use longshore_protocol::PoolName;
use longshore_protocol::features::HostPattern;
use serde_json::Value as Json;

use super::mismatches::{Subject, fits, kinds};
use crate::expression::OPEN;
use crate::features::secrets::check_lifetime;
use crate::limits;
use crate::retry::{Retry, RetryOn};
use crate::rows::ROWS_MAX;
use crate::syntax::flow;
use crate::syntax::tree::{Node, Value};
use crate::units::{duration_ms, one_of, size_bytes, size_example};

/// The hint that explains how to write a script.
pub(super) const RUN: &str = "put shell commands under `run: |`, one per line";

/// The hint that explains how to name a program.
pub(super) const COMMAND: &str = "put the program and its arguments under `command`: `command: [make, test]`";

/// The keys whose lists are the words of a command line.
const ARGUMENT_KEYS: [&str; 4] = ["command", "entrypoint", "flags", "shell"];

/// The largest size that is suggested. No key needs more, and some allow no more.
const SIZE_MAX: u64 = 1 << 40;

/// Tells the user what to write instead of `node`.
pub(super) fn hint(node: &Node, schema: &Json, subject: Subject<'_>) -> Option<String> {
    let show_examples = || Some(format!("write for example {}", examples(schema, "")?));
    if node.kind() == "nothing" {
        return show_examples();
    }
    unquoted(node, schema)
        .or_else(|| other_key(node, schema, subject))
        .or_else(|| with_unit(node, schema, subject.key))
        .or_else(|| quoted(node, schema, subject.key))
        .or_else(|| listed(node, schema, subject.key))
        .or_else(show_examples)
}

/// The schema's examples as alternatives in a sentence, each after `prefix`. A list has the examples of its entries.
pub(super) fn examples(schema: &Json, prefix: &str) -> Option<String> {
    let all: Vec<_> = match schema["examples"].as_array() {
        Some(own) => own.iter().map(flow::of).collect(),
        None => schema["items"]["examples"].as_array()?.iter().map(|entry| format!("[{}]", flow::of(entry))).collect(),
    };
    one_of(all.iter().map(|example| format!("`{prefix}{example}`")))
}

/// Repairs a number or a boolean that was written as a string.
fn unquoted(node: &Node, schema: &Json) -> Option<String> {
    if node.kind() != "a string" {
        return None;
    }
    let text = node.text();
    let kinds = kinds(schema);
    let takes_boolean = kinds.contains(&"boolean");
    let plain = scalar(text, true);
    match &*text.to_lowercase() {
        "yes" | "on" if takes_boolean => Some("did you mean `true`?".to_owned()),
        "no" | "off" if takes_boolean => Some("did you mean `false`?".to_owned()),
        _ if matches!(plain.kind(), "a number" | "a boolean") && fits(&plain, schema) => {
            Some(format!("write it without quotes: {text}"))
        }
        _ if text.contains(OPEN) && !kinds.contains(&"array") => Some("this key cannot have a template".to_owned()),
        _ => None,
    }
}

/// Recognizes a value that belongs under another key.
fn other_key(node: &Node, schema: &Json, subject: Subject<'_>) -> Option<String> {
    let text = node.text().trim();
    let is_of_step = subject.siblings.get("run").is_some();
    Some(match (subject.key, node.kind()) {
        ("for_each", "a number") if text.parse().is_ok_and(|count: u64| (1..=ROWS_MAX).contains(&count)) => {
            format!("for the numbers up to it, write `{{range: {text}}}`")
        }
        ("for_each", "a list") => "put the rows into a file, or a short list under `matrix`".to_owned(),
        ("run", "a list") if is_of_step => RUN.to_owned(),
        ("command", "a string") if is_of_step && text.contains('\n') => RUN.to_owned(),
        ("command", "a string") if is_of_step && text.contains(char::is_whitespace) => {
            format!("put a command line under `run`: `run: {}`", flow::string(text))
        }
        ("entrypoint", "a string" | "a list") if kinds(schema) == ["boolean"] => COMMAND.to_owned(),
        _ => return None,
    })
}

/// Adds each unit with which a number is a valid duration or size.
fn with_unit(node: &Node, schema: &Json, key: &str) -> Option<String> {
    let number = (node.kind() == "a number").then(|| node.text())?;
    let examples = schema["examples"].as_array()?.iter().filter_map(Json::as_str);
    let with = |unit: &str| format!("{number}{unit}");
    let mut candidates = Vec::new();
    if examples.clone().any(|example| duration_ms(example).is_ok()) {
        candidates.extend(["s", "m", "h", "d"].map(with).into_iter().filter(|text| duration_ms(text).is_ok()));
    } else if examples.clone().any(|example| size_bytes(example).is_ok()) {
        let is_size = |text: &String| size_bytes(text).is_ok_and(|bytes| (1..=SIZE_MAX).contains(&bytes));
        candidates.extend(["MiB", "GiB"].map(with).into_iter().filter(is_size));
        if candidates.is_empty() {
            candidates.extend(Some(size_example(number)).filter(is_size));
        }
    }
    let valid = candidates.iter().filter(|text| is_within_limits(key, text));
    Some(format!("add a unit: {}", one_of(valid.map(|text| format!("\"{text}\"")))?))
}

/// Turns a number or a boolean into a string, if the key takes any text.
fn quoted(node: &Node, schema: &Json, key: &str) -> Option<String> {
    let text = node.text();
    // A matrix takes a string only as a template.
    let takes_text = kinds(schema).contains(&"string") && kinds(schema) != ["string", "object", "array"];
    let is_valid = takes_text && !has_own_syntax(schema) && is_within_limits(key, text);
    (is_valid && matches!(node.kind(), "a number" | "a boolean")).then(|| format!("put it in quotes: \"{text}\""))
}

/// Turns a single value into a list, if each of its parts is a valid entry.
fn listed(node: &Node, schema: &Json, key: &str) -> Option<String> {
    if !kinds(schema).contains(&"array") || !matches!(node.value, Value::Scalar { .. }) {
        return None;
    }
    let items = &schema["items"];
    let parts = if ARGUMENT_KEYS.contains(&key) {
        let Some(words) = arguments(key, node.text()) else {
            return Some("write a list with one entry for each argument; no shell reads them".to_owned());
        };
        words
    } else {
        flow::entries(node.text())
    };
    let entry = |text: &&str| {
        let plain = scalar(text, true);
        let is_literal = matches!(plain.kind(), "a number" | "a boolean");
        if !is_within_limits(key, text) {
            None
        } else if is_literal && fits(&plain, items) {
            Some((*text).to_owned())
        } else if node.kind() == "a boolean" || (is_literal && has_own_syntax(items)) {
            None
        } else {
            fits(&scalar(text, false), items).then(|| flow::string(text))
        }
    };
    let entries = parts.iter().map(entry).collect::<Option<Vec<_>>>().filter(|entries| !entries.is_empty())?;
    Some(format!("write a list: [{}]", entries.join(", ")))
}

/// Splits a command line into words. Returns `None` if that would take a shell.
fn arguments<'a>(key: &str, line: &'a str) -> Option<Vec<&'a str>> {
    if line.trim().contains(['"', '\'', '\\', '`', '$', ';', '&', '|', '<', '>', '\n']) {
        return None;
    }
    let mut words: Vec<_> = line.split_whitespace().collect();
    if key == "shell" {
        // `{0}` is the script in GitHub Actions. Without `-e`, a script would pass although one of its commands failed.
        words.retain(|word| !matches!(*word, "{0}" | "-c"));
        if matches!(words[..], [program] if limits::is_shell(program)) {
            words.push("-e");
        }
    }
    Some(words)
}

fn has_own_syntax(schema: &Json) -> bool {
    schema.get("examples").is_some()
}

/// Applies the rules that the schema does not express to a value that a hint is about to suggest.
fn is_within_limits(key: &str, text: &str) -> bool {
    match key {
        "timeout" | "queue_timeout" => duration_ms(text).and_then(limits::timeout_ms).is_ok(),
        "backoff" => {
            duration_ms(text).and_then(|backoff_ms| limits::retry(&Retry { backoff_ms, ..Retry::default() })).is_ok()
        }
        "lifetime" => duration_ms(text).and_then(check_lifetime).is_ok(),
        "memory" => size_bytes(text).and_then(limits::memory).is_ok(),
        "pool" => text.parse::<PoolName>().is_ok(),
        "allow" => text.parse::<HostPattern>().is_ok(),
        "on" => RetryOn::parse(text).is_ok(),
        _ => true,
    }
}

fn scalar(text: &str, plain: bool) -> Node {
    Node { span: 0..0, value: Value::Scalar { text: text.to_owned(), plain } }
}
