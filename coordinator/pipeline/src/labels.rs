//! The limits of a run's labels.

use std::collections::BTreeMap;

use super::normalize::is_invisible;

/// The maximum number of labels of a run. It is small because run listings include all labels of every run.
const LABELS_MAX: usize = 32;
const KEY_BYTES_MAX: usize = 63;
/// The maximum length of a label's value, which is enough for a branch name.
const VALUE_BYTES_MAX: usize = 255;

/// Turns any string into a valid label value. Replaced characters and truncation leave a visible mark, so that the
/// result is not mistaken for a different string.
pub fn label_value(text: &str) -> String {
    let text = text.replace(|c: char| c.is_control() || is_invisible(c), "\u{fffd}");
    if text.len() <= VALUE_BYTES_MAX {
        return text;
    }
    format!("{}…", &text[..text.floor_char_boundary(VALUE_BYTES_MAX - '…'.len_utf8())])
}

/// Checks the labels of a run.
///
/// # Errors
/// Returns a message for the submitter that describes the first problem.
pub fn check_labels(labels: &BTreeMap<String, String>) -> Result<(), String> {
    if labels.len() > LABELS_MAX {
        return Err(format!("the run has {} labels, the limit is {LABELS_MAX}", labels.len()));
    }
    for (key, value) in labels {
        let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/');
        if !(1..=KEY_BYTES_MAX).contains(&key.len()) || !key.chars().all(allowed) {
            return Err(format!(
                "the key of a label must have 1 to {KEY_BYTES_MAX} letters, digits, `-`, `_`, `.` and `/`"
            ));
        }
        if value.len() > VALUE_BYTES_MAX {
            return Err(format!("the label `{key}` has {} bytes, the limit is {VALUE_BYTES_MAX}", value.len()));
        }
        if let Some(hidden) = value.chars().find(|c| c.is_control() || is_invisible(*c)) {
            return Err(format!("the label `{key}` contains an invisible character, U+{:04X}", u32::from(hidden)));
        }
    }
    Ok(())
}
