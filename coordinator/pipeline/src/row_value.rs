//! The variable `row` in expressions: how it evaluates, and which of its fields an expression needs.

use std::fmt;
use std::sync::{Arc, OnceLock};

use indexmap::IndexMap;
use longshore_protocol::features::ROW_BYTES_MAX;
use minijinja::Value;
use minijinja::value::{Enumerator, Object, ObjectRepr};
use serde_json::value::RawValue;

use super::non_finite::NonFinite;
use super::tokens::Token::{Quoted, Sign, Word};
use super::tokens::{Token, tokens};

/// The name of the variable that holds the row in expressions.
pub(super) const ROW: &str = "row";

/// The maximum depth to which a row is parsed. Values that are nested deeper than this stay JSON strings. The depth is
/// limited because each level parses its JSON again, and because comparisons are recursive.
const DEPTH_MAX: usize = 16;

/// An object or a list within a row. It renders as its original JSON, and is parsed only when an expression accesses
/// its content.
///
/// Numbers and booleans in a row are strings, like all values: `3.10` keeps its zero, and a row means the same in CSV
/// and in JSON. `null` counts as undefined.
#[derive(Debug)]
pub(super) struct RowValue {
    json: Box<str>,
    depth: usize,
    fields: OnceLock<IndexMap<String, Value>>,
    items: OnceLock<Vec<Value>>,
}

impl RowValue {
    pub(super) fn of_row(json: &str) -> Result<Value, String> {
        // Limit the number of values, estimated by counting commas, because each takes memory in the coordinator. Only
        // a row larger than `ROW_BYTES_MAX` can reach this limit.
        if json.matches(',').nth(ROW_BYTES_MAX).is_some() {
            return Err("templates name more than a million values of the row; read it from $LONGSHORE_ROW".to_owned());
        }
        match serde_json::from_str::<&RawValue>(json) {
            Ok(raw) if raw.get().starts_with('{') => Ok(Self::of(raw, 0)),
            Ok(_) => Err("the row is not a JSON object".to_owned()),
            Err(error) => Err(format!("the row is not valid JSON: {error}")),
        }
    }

    fn of(raw: &RawValue, depth: usize) -> Value {
        let json = raw.get();
        match json.as_bytes().first() {
            Some(b'n') => Value::UNDEFINED,
            // Half of a surrogate pair has no form in UTF-8. The zero byte keeps such a text out of a command.
            Some(b'"') => Value::from(serde_json::from_str(json).unwrap_or_else(|_| format!("\0{json}"))),
            Some(b'{' | b'[') if depth < DEPTH_MAX => {
                Value::from_object(Self { json: json.into(), depth, fields: OnceLock::new(), items: OnceLock::new() })
            }
            _ => Value::from(json),
        }
    }

    /// If `value` is an object or a list from a data set row, returns its original JSON.
    pub(super) fn json_of(value: &Value) -> Option<&str> {
        value.downcast_object_ref::<Self>().map(|own| &*own.json)
    }

    fn is_list(&self) -> bool {
        self.json.starts_with('[')
    }

    fn fields(&self) -> &IndexMap<String, Value> {
        self.fields.get_or_init(|| {
            let raw: IndexMap<String, &RawValue> = serde_json::from_str(&self.json).unwrap_or_default();
            let fields = raw.into_iter().map(|(name, raw)| (name, Self::of(raw, self.depth + 1)));
            fields.filter(|(_, value)| !value.is_undefined()).collect()
        })
    }

    fn items(&self) -> &[Value] {
        self.items.get_or_init(|| {
            let raw: Vec<&RawValue> = serde_json::from_str(&self.json).unwrap_or_default();
            raw.into_iter().map(|raw| Self::of(raw, self.depth + 1)).collect()
        })
    }
}

impl Object for RowValue {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        if self.is_list() { ObjectRepr::Seq } else { ObjectRepr::Map }
    }

    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        if self.is_list() { self.items().get(key.as_usize()?) } else { self.fields().get(key.as_str()?) }.cloned()
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        if self.is_list() {
            return Enumerator::Seq(self.items().len());
        }
        Enumerator::Values(self.fields().keys().map(|name| Value::from(name.as_str())).collect())
    }

    fn render(self: &Arc<Self>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&NonFinite::restore(&self.json))
    }
}

/// Returns `NAME` if the expression is just `row.NAME`, as most expressions are.
pub(super) fn only_field(code: &str) -> Option<&str> {
    let name = code.strip_prefix("row.")?;
    let is_letter = |c: char| c.is_ascii_alphabetic() || c == '_';
    (name.starts_with(is_letter) && name.chars().all(|c| is_letter(c) || c.is_ascii_digit())).then_some(name)
}

pub(super) fn uses_row(code: &str) -> bool {
    code.contains(ROW) && !uses(code).is_empty()
}

/// The row fields that an expression uses. A nested field is written as `meta.id`.
pub(super) fn named_fields(code: &str) -> Vec<String> {
    uses(code).into_iter().filter(|used| !used.path.is_empty()).map(|used| used.path.join(".")).collect()
}

/// The field path of each use of `row` in an expression, such as `["meta", "id"]` for `row.meta.id`. An empty path
/// stands for the whole row.
pub(super) fn used_paths(code: &str) -> Vec<Vec<String>> {
    if code.contains(ROW) { uses(code).into_iter().map(|used| used.path).collect() } else { Vec::new() }
}

/// The fields without which an expression fails.
pub(super) fn required_fields(code: &str) -> Vec<String> {
    // With an `is defined` test, the author expects rows to differ. Any part of the expression may then be evaluated
    // for only some rows, so no field is required.
    let is_test =
        |pair: &[Token]| matches!(pair, [Word(is), Word(test)] if matches!(&**is, "is" | "not") && test == "defined");
    if tokens(code).windows(2).any(is_test) {
        return Vec::new();
    }
    let required = uses(code).into_iter().map(|Use { mut path, has_default }| {
        // With `| default`, the last field of the path can be missing, so require only the object that contains it.
        path.truncate(path.len().saturating_sub(usize::from(has_default)));
        path
    });
    required.filter(|path| !path.is_empty()).map(|path| path.join(".")).collect()
}

/// One `row` in an expression.
struct Use {
    /// The field names that follow `row`, as far as they are literals.
    path: Vec<String>,
    /// Whether the field is followed by `| default`, or is itself the argument of `default`.
    has_default: bool,
}

fn uses(code: &str) -> Vec<Use> {
    let tokens = tokens(code);
    let mut found = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let before = &tokens[..at];
        let mut rest = &tokens[at + 1..];
        if !matches!(token, Word(word) if word == ROW) || before.last() == Some(&Sign('.')) {
            continue;
        }
        let mut path = Vec::new();
        loop {
            let (name, after) = match rest {
                [Sign('.'), Word(name), after @ ..] if !name.starts_with(|c: char| c.is_ascii_digit()) => (name, after),
                // The tokenizer does not decode escapes, so a quoted name is reliable only if the code has none.
                [Sign('['), Quoted(name), Sign(']'), after @ ..] if !code.contains('\\') => (name, after),
                _ => break,
            };
            path.push(name.clone());
            rest = after;
        }
        let has_default = matches!(rest, [Sign('|'), Word(filter), ..] if filter == "default")
            || matches!(before, [.., Word(filter), Sign('(')] if filter == "default");
        found.push(Use { path, has_default });
    }
    found
}
