//! Extracts the values from a JSON secret, such as a service account's key, so that they are also masked when printed
//! alone.

use serde_json::Value;

use super::PART_BYTES_MIN;

/// The JSON fields that are not masked, because they only describe a credential. Their values often appear in ordinary
/// output.
const PUBLIC_FIELDS: [&str; 8] = [
    "type",
    "token_type",
    "project_id",
    "region",
    "universe_domain",
    "auth_uri",
    "token_uri",
    "auth_provider_x509_cert_url",
];

/// A JSON field is treated as a credential if its name contains one of these words.
const CREDENTIAL_WORDS: [&str; 7] = ["key", "secret", "token", "pass", "pwd", "auth", "credential"];

/// The shortest credential that is masked. This is the length of a PIN.
const CREDENTIAL_BYTES_MIN: usize = 4;

/// A string or number inside a JSON secret.
pub(super) struct InnerValue {
    pub(super) text: String,
    /// Whether the value's field name suggests a credential.
    pub(super) is_credential: bool,
}

/// The values to mask, credentials first. Empty if the secret is not JSON.
pub(super) fn values(secret: &str) -> Vec<InnerValue> {
    let mut values = Vec::new();
    collect_in_text(secret, "", &mut values);
    values.sort_by_key(|value| !value.is_credential);
    values
}

fn collect_in_text(text: &str, field: &str, values: &mut Vec<InnerValue>) {
    // Strip the byte order mark that editors on Windows put at the start of a file.
    let parsed = serde_json::from_slice::<Value>(text.trim_start_matches('\u{feff}').as_bytes());
    if let Some(document) = parsed.ok().filter(|document| !document.is_number()) {
        collect(document, field, values);
    }
}

fn collect(value: Value, field: &str, values: &mut Vec<InnerValue>) {
    let text = match value {
        Value::Object(fields) => {
            return fields.into_iter().for_each(|(name, value)| collect(value, &name.to_ascii_lowercase(), values));
        }
        Value::Array(items) => return items.into_iter().for_each(|item| collect(item, field, values)),
        Value::Null | Value::Bool(_) => return,
        Value::Number(number) => number.to_string(),
        Value::String(text) => text,
    };
    // Parse each string as JSON too, because secret managers wrap a JSON document in a text field of their own.
    collect_in_text(&text, field, values);
    let is_credential = CREDENTIAL_WORDS.iter().any(|word| field.contains(word));
    let bytes_min = if is_credential { CREDENTIAL_BYTES_MIN } else { PART_BYTES_MIN };
    if text.trim().len() >= bytes_min && !PUBLIC_FIELDS.contains(&field) {
        values.push(InnerValue { text, is_credential });
    }
}
