//! Writes values for hints in YAML's flow style, which is valid at any place in a file.

use serde_json::Value as Json;

use super::tree::{Node, Value};

/// A value on one line, such as `{allow: [example.org]}`.
pub(crate) fn of(value: &Json) -> String {
    match value {
        Json::String(text) => string(text),
        Json::Array(items) => format!("[{}]", items.iter().map(of).collect::<Vec<_>>().join(", ")),
        Json::Object(entries) => {
            let entries: Vec<_> = entries.iter().map(|(key, value)| format!("{key}: {}", of(value))).collect();
            format!("{{{}}}", entries.join(", "))
        }
        Json::Null | Json::Bool(_) | Json::Number(_) => value.to_string(),
    }
}

/// A string, in quotes unless YAML reads it unchanged without them.
pub(crate) fn string(text: &str) -> String {
    let node = Node { span: 0..0, value: Value::Scalar { text: text.to_owned(), plain: true } };
    let is_plain = node.kind() == "a string"
        && text.starts_with(|c: char| c.is_alphanumeric() || "./_-".contains(c))
        && text.split(' ').next() != Some("-")
        && !text.ends_with([' ', ':'])
        && !text.contains(": ")
        && !text.contains(|c: char| c.is_control() || ",#[]{}".contains(c));
    if is_plain { text.to_owned() } else { Json::from(text).to_string() }
}

/// The entries of a list that was written as one string: its lines, split at the commas outside brackets.
pub(crate) fn entries(text: &str) -> Vec<&str> {
    let mut depth = 0_usize;
    let is_separator = |c: char| {
        depth = (depth + usize::from(matches!(c, '[' | '{'))).saturating_sub(usize::from(matches!(c, ']' | '}')));
        depth == 0 && matches!(c, ',' | '\n')
    };
    text.split(is_separator).map(str::trim).filter(|entry| !entry.is_empty()).collect()
}
