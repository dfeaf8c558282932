//! Reads the values of a compose file, most of which have several forms.

use std::str::FromStr;

use super::scalars::{reprinted, split_words};
use crate::diagnostic::Diagnostic;
use crate::syntax::tree::{Entry, Node, Value};

pub(super) type Read<T> = Result<T, Diagnostic>;

pub(super) fn wrong(node: &Node, message: impl Into<String>) -> Diagnostic {
    Diagnostic::new(message).at(node.head(), "here")
}

pub(super) fn refuse(entry: &Entry) -> Diagnostic {
    let Entry { key, key_span, node } = entry;
    let shown = if node.text().is_empty() { key.clone() } else { format!("{key}: {}", node.text()) };
    Diagnostic::new(format!("a sandbox cannot serve `{shown}`")).at(key_span.clone(), "not supported")
}

/// Accepts a key only with one of these values, or with an empty list.
pub(super) fn only(entry: &Entry, served: &[&str]) -> Read<()> {
    let is_served = texts(&entry.node).is_ok_and(|all| all.iter().all(|it| served.contains(&it.as_str())));
    if is_served { Ok(()) } else { Err(refuse(entry)) }
}

pub(super) fn is_null(node: &Node) -> bool {
    node.kind() == "nothing"
}

/// Reads the keys of a mapping, except for extensions and keys without a value.
pub(super) fn each_key<'a>(node: &'a Node, read: impl FnMut(&'a Entry) -> Read<()>) -> Read<()> {
    if !node.is_map() && !is_null(node) {
        return Err(wrong(node, format!("expected a mapping, found {}", node.kind())));
    }
    node.entries().iter().filter(|entry| !entry.key.starts_with("x-") && !is_null(&entry.node)).try_for_each(read)
}

pub(super) fn text(node: &Node) -> Read<String> {
    match &node.value {
        Value::Scalar { text, .. } => Ok(text.clone()),
        _ => Err(wrong(node, format!("expected a string, found {}", node.kind()))),
    }
}

/// A list, or one item alone.
pub(super) fn list(node: &Node) -> &[Node] {
    match &node.value {
        Value::List(items) => items,
        _ if is_null(node) => &[],
        _ => std::slice::from_ref(node),
    }
}

pub(super) fn texts(node: &Node) -> Read<Vec<String>> {
    list(node).iter().map(text).collect()
}

/// A list of names, or a mapping from names to their settings.
pub(super) fn named(node: &Node) -> Read<Vec<(String, Option<&Node>)>> {
    if node.is_map() {
        return Ok(node.entries().iter().map(|entry| (entry.key.clone(), Some(&entry.node))).collect());
    }
    Ok(texts(node)?.into_iter().map(|name| (name, None)).collect())
}

/// A mapping, or a list of `NAME=VALUE`. A value may be missing.
pub(super) fn pairs(node: &Node) -> Read<Vec<(String, Option<String>)>> {
    let pair = |(name, value): (String, Option<&Node>)| match (name.split_once('='), value) {
        (Some((name, value)), None) => Ok((name.to_owned(), Some(value.to_owned()))),
        _ => Ok((name, value.filter(|it| !is_null(it)).map(variable).transpose()?)),
    };
    named(node)?.into_iter().map(pair).collect()
}

fn variable(node: &Node) -> Read<String> {
    let is_plain = matches!(node.value, Value::Scalar { plain: true, .. });
    reprinted(node.text()).filter(|_| is_plain).map_or_else(|| text(node), Ok)
}

/// A list of words, or a string that is split without a shell.
pub(super) fn words(node: &Node) -> Read<Vec<String>> {
    let Value::Scalar { text, .. } = &node.value else { return texts(node) };
    split_words(text).map_err(|reason| wrong(node, reason))
}

pub(super) fn flag(node: &Node) -> Read<bool> {
    match node.text().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" => Ok(true),
        "false" | "no" | "off" => Ok(false),
        _ => Err(wrong(node, "expected `true` or `false`")),
    }
}

pub(super) fn number<T: FromStr>(node: &Node) -> Read<T> {
    node.text().parse().map_err(|_| wrong(node, "expected a number"))
}

pub(super) fn duration_ms(node: &Node) -> Read<u64> {
    let ms = humantime::parse_duration(node.text()).ok().and_then(|it| u32::try_from(it.as_millis()).ok());
    ms.map(u64::from).ok_or_else(|| wrong(node, "expected a duration such as `1m30s`"))
}

/// Reads a size in `node`. For Docker all units are binary.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "limits are checked later")]
pub(super) fn bytes(node: &Node, written: &str) -> Read<u64> {
    let lower = written.to_ascii_lowercase();
    let (count, unit) = lower.split_at(lower.find(char::is_alphabetic).unwrap_or(lower.len()));
    let power = (0..).zip(["", "k", "m", "g", "t"]).find(|(_, it)| *it == unit.trim_end_matches(['i', 'b']));
    let size = count.trim().parse::<f64>().ok().zip(power).map(|(count, (power, _))| count * 1024_f64.powi(power));
    size.map(|size| size as u64).ok_or_else(|| wrong(node, "expected a size such as `512m`"))
}
