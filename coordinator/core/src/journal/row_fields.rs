//! What a result keeps of its row.

use std::collections::BTreeMap;

use serde_json::Value;

/// Fields that a result keeps of its row, and the longest text among them: enough to group by, and no copy of the data.
const FIELDS_MAX: usize = 32;
const FIELD_BYTES_MAX: usize = 200;

/// The short fields of a row that are no lists or objects.
pub fn short_fields(json: &str) -> BTreeMap<String, Value> {
    let object: serde_json::Map<String, Value> = serde_json::from_str(json).unwrap_or_default();
    let is_short = |(name, value): &(String, Value)| match value {
        Value::String(text) => name.len().max(text.len()) <= FIELD_BYTES_MAX,
        Value::Null | Value::Bool(_) | Value::Number(_) => name.len() <= FIELD_BYTES_MAX,
        Value::Array(_) | Value::Object(_) => false,
    };
    object.into_iter().filter(is_short).take(FIELDS_MAX).collect()
}
