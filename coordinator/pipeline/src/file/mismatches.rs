//! Finds where a tree differs from a schema: unknown keys, missing keys, wrong kinds of values. The valid parts are
//! returned as JSON, so that one wrong value does not hide other errors.

use serde_json::{Map, Number, Value as Json};

use crate::diagnostic::Diagnostic;
use crate::expression::OPEN;
use crate::syntax::scalars::TEMPLATE_PATTERN;
use crate::syntax::tree::{Entry, Node, Value};

/// The value that is being checked.
#[derive(Clone, Copy)]
pub(super) struct Subject<'a> {
    /// The value's name in error messages.
    pub(super) name: &'a str,
    /// The key of the value, or of the list that it is an entry of.
    pub(super) key: &'a str,
    /// The schemas of all keys of the mapping that has `key`.
    pub(super) siblings: &'a Json,
}

pub(super) enum Mismatch<'a> {
    /// `what` names the mapping, and `properties` are the schemas of its keys.
    UnknownKey {
        entry: &'a Entry,
        mapping: &'a Node,
        properties: &'a Json,
        what: &'a str,
    },
    WrongKind {
        error: Diagnostic,
        node: &'a Node,
        schema: &'a Json,
        subject: Subject<'a>,
    },
    Other(Diagnostic),
}

/// Is called for each mismatch.
type Report<'a> = dyn FnMut(Mismatch<'_>) + 'a;

/// Returns `None` if the tree is unusable. `name` is the tree's name in error messages.
pub(super) fn find(root: &Node, schema: &Json, name: &str, report: &mut Report<'_>) -> Option<Json> {
    node(root, schema, Subject { name, key: "", siblings: &Json::Null }, report)
}

/// Whether the schema accepts a value. A hint asks this before it suggests the value.
pub(super) fn fits(value: &Node, schema: &Json) -> bool {
    let mut fits = true;
    find(value, schema, "", &mut |_| fits = false);
    fits
}

fn node(node: &Node, schema: &Json, subject: Subject<'_>, report: &mut Report<'_>) -> Option<Json> {
    let what = subject.name;
    if let Some(words) = words(schema) {
        return word(node, &words, what, report);
    }
    let kinds = kinds(schema);
    let fits = |kind: &str| kinds.contains(&kind);
    match &node.value {
        Value::Map(entries) if fits("object") => map(node, entries, schema, what, report),
        Value::List(items) if fits("array") => list(items, schema, subject, report),
        Value::Scalar { text, .. } if node.kind() == "a string" && fits("string") => Some(Json::String(text.clone())),
        Value::Scalar { text, .. } if text.contains(OPEN) && is_number_or_template(schema) => {
            Some(Json::String(text.clone()))
        }
        Value::Scalar { text, .. } => match node.kind() {
            // Keep the text rather than the parsed value, so that 3.10 stays 3.10.
            "a number" | "a boolean" if fits("string") && fits("number") => Some(Json::String(text.clone())),
            "a number" if fits("number") || fits("integer") => number(node, text, schema, what, report),
            "nothing" if fits("null") => Some(Json::Bool(true)),
            "a boolean" if fits("boolean") => Some(Json::Bool(text.eq_ignore_ascii_case("true"))),
            _ => report_kind(node, schema, subject, report),
        },
        _ => report_kind(node, schema, subject, report),
    }
}

fn map(node: &Node, entries: &[Entry], schema: &Json, what: &str, report: &mut Report<'_>) -> Option<Json> {
    let properties = schema["properties"].as_object();
    let mut object = Map::new();
    for entry in entries {
        let value_schema = match (properties, &schema["additionalProperties"]) {
            (Some(properties), _) => properties.get(&entry.key),
            (None, values) => Some(values),
        };
        match value_schema {
            Some(value_schema) => {
                let name = &format!("`{}`", entry.key);
                // A name that the user has chosen, as in a matrix, says nothing about the value.
                let key = if properties.is_some() { &*entry.key } else { "" };
                let subject = Subject { name, key, siblings: &schema["properties"] };
                let value = self::node(&entry.node, value_schema, subject, report);
                object.extend(value.map(|value| (entry.key.clone(), value)));
            }
            None => report(Mismatch::UnknownKey { entry, mapping: node, properties: &schema["properties"], what }),
        }
    }
    let mut complete = true;
    for key in schema["required"].as_array().into_iter().flatten().filter_map(Json::as_str) {
        if !object.contains_key(key) {
            complete = false;
            if node.entry(key).is_none() {
                let error = Diagnostic::new(format!("{what} has no `{key}`"));
                report(Mismatch::Other(error.at(node.head(), format!("`{key}` is missing here")).may_follow()));
            }
        }
    }
    complete.then_some(Json::Object(object))
}

fn list(items: &[Node], schema: &Json, subject: Subject<'_>, report: &mut Report<'_>) -> Option<Json> {
    let name = &match subject.name {
        "`steps`" => "a step".to_owned(),
        "`sources`" => "a source".to_owned(),
        "`services`" => "a service".to_owned(),
        list => format!("an entry of {list}"),
    };
    let entry = Subject { name, siblings: &Json::Null, ..subject };
    let values: Vec<_> = items.iter().map(|item| node(item, &schema["items"], entry, report)).collect();
    // Keep either all entries or none, because later stages find an entry's place in the file by its index.
    values.into_iter().collect::<Option<Vec<_>>>().map(Json::Array)
}

fn number(node: &Node, text: &str, schema: &Json, what: &str, report: &mut Report<'_>) -> Option<Json> {
    let value = text.parse::<f64>().ok().filter(|value| value.is_finite());
    let low = schema["minimum"].as_f64().unwrap_or(f64::NEG_INFINITY);
    let high = schema["maximum"].as_f64().unwrap_or(f64::INFINITY);
    let whole = kinds(schema).contains(&"integer");
    let number = match (text.parse::<u64>(), text.parse::<i64>()) {
        (Ok(integer), _) => Some(Number::from(integer)),
        (_, Ok(integer)) => Some(Number::from(integer)),
        _ if whole => None,
        _ => value.and_then(Number::from_f64),
    };
    match (number, value) {
        (Some(number), Some(value)) if (low..=high).contains(&value) => Some(Json::Number(number)),
        _ => {
            let noun = if whole { "a whole number" } else { "a number" };
            let range = match (low.is_finite(), high.is_finite()) {
                (true, true) => format!(" from {low} to {high}"),
                (true, false) => format!(" from {low}"),
                _ => String::new(),
            };
            let error = Diagnostic::new(format!("{what} must be {noun}{range}"));
            report(Mismatch::Other(error.at(node.span.clone(), "invalid value")));
            None
        }
    }
}

/// Checks a value that must be one of `words`.
fn word(node: &Node, words: &[&str], what: &str, report: &mut Report<'_>) -> Option<Json> {
    let must_be = format!("{what} must be {}", words.join(" or "));
    if let Value::Scalar { text, .. } = &node.value
        && node.kind() != "nothing"
    {
        if words.contains(&text.as_str()) {
            return Some(Json::String(text.clone()));
        }
        let error = Diagnostic::new(format!("{must_be}, not `{text}`")).at(node.span.clone(), "unknown value");
        report(Mismatch::Other(error.suggest(text, words.iter().copied())));
    } else {
        report(Mismatch::Other(Diagnostic::new(must_be).at(node.head(), "invalid value")));
    }
    None
}

fn report_kind(node: &Node, schema: &Json, subject: Subject<'_>, report: &mut Report<'_>) -> Option<Json> {
    let what = subject.name;
    let wanted = match kinds(schema).as_slice() {
        ["object"] => "a mapping",
        ["array"] | ["string", "object", "array"] => "a list",
        ["string", "array"] => "a string or a list",
        ["boolean"] => "true or false",
        ["integer"] => "a whole number",
        ["number"] => "a number",
        ["string"] => "a string",
        ["integer", "object"] => "a whole number or a mapping",
        ["integer", "string", "array"] => "a whole number or a list",
        ["string", "array", "object"] => "an event, a list or a mapping",
        ["boolean", "object"] | ["boolean", "object", "null"] => "true, false or a mapping",
        ["boolean", "string"] => "true, false or a string",
        ["string", "object"] => "a string or a mapping",
        _ => "a string, a number or a boolean",
    };
    let message = match node.kind() {
        "nothing" => format!("{what} has no value"),
        kind => format!("{what} must be {wanted}, not {kind}"),
    };
    let error = Diagnostic::new(message).at(node.head(), format!("expected {wanted}"));
    report(Mismatch::WrongKind { error, node, schema, subject });
    None
}

fn is_number_or_template(schema: &Json) -> bool {
    schema["pattern"] == TEMPLATE_PATTERN
}

/// The types that the schema allows. `string` is left out if it is allowed only for templates.
pub(super) fn kinds(schema: &Json) -> Vec<&str> {
    match &schema["type"] {
        Json::String(kind) => vec![kind],
        Json::Array(kinds) => kinds
            .iter()
            .filter_map(Json::as_str)
            .filter(|kind| *kind != "string" || !is_number_or_template(schema))
            .collect(),
        _ => Vec::new(),
    }
}

/// Returns the allowed values if the schema is an enumeration. They are listed under `enum`, or as `const` entries
/// under `oneOf` if they have descriptions.
fn words(schema: &Json) -> Option<Vec<&str>> {
    if let Some(words) = schema["enum"].as_array() {
        return words.iter().map(Json::as_str).collect();
    }
    let choices = schema["oneOf"].as_array()?;
    let mut words = Vec::new();
    for choice in choices {
        match (choice["const"].as_str(), choice["enum"].as_array()) {
            (Some(word), _) => words.push(word),
            (None, Some(several)) => words.extend(several.iter().filter_map(Json::as_str)),
            (None, None) => return None,
        }
    }
    Some(words)
}
