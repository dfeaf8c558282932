//! Looks up the fields that a pipeline uses in a data row, and builds rows from fields.

use longshore_pipeline::{check_row_key, json_members};
use serde_json::Value;

use super::error::listed;

/// How many of a row's fields are indexed. A large row can have millions of fields, and is then scanned for each lookup
/// instead.
const INDEXED_MAX: usize = 20_000;

/// The fields of a row's JSON object. The methods' errors are messages for the data file's author.
pub(super) struct Fields<'a> {
    object: &'a str,
    indexed: Vec<(String, &'a str)>,
}

impl<'a> Fields<'a> {
    pub(super) fn of(object: &'a str) -> Self {
        Self { object, indexed: json_members(object).take(INDEXED_MAX).collect() }
    }

    /// Returns a field's JSON. The path `meta.id` means the field with exactly that name, or else the field `id` inside
    /// `meta`.
    pub(super) fn find(&self, path: &str) -> Option<&'a str> {
        self.get(path).or_else(|| {
            path.match_indices('.').find_map(|(at, _)| Self::of(self.get(&path[..at])?).find(&path[at + 1..]))
        })
    }

    /// Returns a top-level field's JSON. If two fields have the same name, the last one wins, as in templates and in
    /// Python.
    fn get(&self, name: &str) -> Option<&'a str> {
        if self.indexed.len() < INDEXED_MAX {
            return self.indexed.iter().rfind(|(own, _)| own == name).map(|(_, json)| *json);
        }
        json_members(self.object).filter(|(own, _)| own == name).last().map(|(_, json)| json)
    }

    /// Checks that a template can use a field.
    pub(super) fn check(&self, path: &str) -> Result<(), String> {
        let hint = "; if a row may lack it, write `| default(\"\")` after it";
        let json = self.find(path).ok_or_else(|| self.missing(path) + hint)?;
        if json == "null" {
            return Err(format!("`{path}` is null{hint}"));
        }
        Ok(())
    }

    /// Returns a field as a row key. A number keeps its original spelling.
    pub(super) fn key(&self, path: &str) -> Result<String, String> {
        let json = self.find(path).ok_or_else(|| self.missing(path))?;
        let key = match json.as_bytes().first() {
            Some(b'"') => text(path, json)?,
            Some(b'n' | b'[' | b'{') => {
                return Err(format!("the key `{path}` must be a text or a number, not {}", listed([json])));
            }
            _ => json.to_owned(),
        };
        check_row_key(&key).map(|()| key).map_err(|why| format!("the key `{path}` {why}"))
    }

    fn missing(&self, path: &str) -> String {
        match listed(self.indexed.iter().map(|(name, _)| name.as_str())) {
            names if names.is_empty() => format!("the row has no field `{path}`"),
            names => format!("the row has no field `{path}`, only {names}"),
        }
    }
}

fn text(path: &str, json: &str) -> Result<String, String> {
    serde_json::from_str(json).map_err(|_| format!("`{path}` is not valid Unicode"))
}

/// Builds a JSON object from field names and their JSON-encoded values.
pub(super) fn object_of(fields: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> String {
    let mut object = "{".to_owned();
    for (name, json) in fields {
        let comma = if object.len() > 1 { "," } else { "" };
        object.extend([comma, &Value::from(name.as_ref()).to_string(), ":", json.as_ref()]);
    }
    object + "}"
}

/// Appends a field to a compact JSON object.
pub(super) fn with_field(object: &str, name: &str, value: &Value) -> String {
    let comma = if object == "{}" { "" } else { "," };
    format!("{}{comma}{}:{value}}}", &object[..object.len() - 1], Value::from(name))
}
