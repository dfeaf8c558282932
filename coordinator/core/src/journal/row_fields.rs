//! Selects the fields of a row that are stored with its result.

use std::collections::BTreeMap;

use longshore_pipeline::json_members;
use serde_json::Value;

/// Limits on how many of a row's fields its result keeps, and on their length. This is enough for grouping results
/// without copying the data set.
const FIELDS_MAX: usize = 32;
const FIELD_BYTES_MAX: usize = 200;

/// The short fields of a row that are not lists or objects.
pub fn short_fields(json: &str) -> BTreeMap<String, Value> {
    let named = json_members(json).filter(|(name, _)| name.len() <= FIELD_BYTES_MAX);
    named.filter_map(|(name, json)| Some((name, short_value(json)?))).take(FIELDS_MAX).collect()
}

fn short_value(json: &str) -> Option<Value> {
    // Skip arrays, objects, and values that are too long even after unescaping. A JSON escape takes up to six bytes per
    // byte of text.
    if json.starts_with(['[', '{']) || json.len() > 6 * FIELD_BYTES_MAX + 2 {
        return None;
    }
    let parsed = serde_json::from_str::<Value>(json).ok();
    let value = if json.starts_with('"') {
        parsed?
    } else {
        // Keep an integer as a string if it is too large for a `Value`. Rounding it could make two different ids equal,
        // and their results would be grouped together.
        parsed.filter(|value| !value.is_f64() || json.contains(['.', 'e', 'E'])).unwrap_or_else(|| json.into())
    };
    value.as_str().is_none_or(|text| text.len() <= FIELD_BYTES_MAX).then_some(value)
}
