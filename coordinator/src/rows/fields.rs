//! Finds the fields of a row that a pipeline names.

use indexmap::IndexMap;
use longshore_pipeline::check_row_key;
use serde_json::value::RawValue;

use super::error::listed;

/// The fields of an object. Errors are for the file's author.
pub(super) struct Fields<'a>(IndexMap<String, &'a RawValue>);

impl<'a> Fields<'a> {
    pub(super) fn of(object: &'a str) -> Result<Self, String> {
        serde_json::from_str(object).map(Self).map_err(|_| "the name of a field is not valid Unicode".to_owned())
    }

    /// The JSON of a field. `meta.id` is the field of this name, else the `id` of `meta`.
    pub(super) fn find(&self, path: &str) -> Option<&'a str> {
        self.0.get(path).map(|value| value.get()).or_else(|| {
            let mut outer = path.match_indices('.').filter_map(|(at, _)| Some((*self.0.get(&path[..at])?, at)));
            outer.find_map(|(object, at)| Self::of(object.get()).ok()?.find(&path[at + 1..]))
        })
    }

    /// Checks that a template can use a field.
    pub(super) fn check(&self, path: &str) -> Result<(), String> {
        let hint = "; if a row may lack it, write `| default(\"\")` after it";
        let json = self.find(path).ok_or_else(|| self.missing(path) + hint)?;
        if json == "null" {
            return Err(format!("`{path}` is null{hint}"));
        }
        // Only an escape can be wrong.
        if json.starts_with('"') && json.contains("\\u") && text(path, json)?.contains('\0') {
            return Err(format!("`{path}` contains a NUL character, which arguments and variables cannot have"));
        }
        Ok(())
    }

    /// A number is a key as it is written.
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
        match listed(self.0.keys().map(String::as_str)) {
            names if names.is_empty() => format!("the row has no field `{path}`"),
            names => format!("the row has no field `{path}`, only {names}"),
        }
    }
}

fn text(path: &str, json: &str) -> Result<String, String> {
    serde_json::from_str(json).map_err(|_| format!("`{path}` is not valid Unicode"))
}
