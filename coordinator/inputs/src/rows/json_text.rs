//! Validates the JSON of a row, and compacts it for storage.

use std::borrow::Cow;

use longshore_pipeline::NonFinite;
use serde::de::IgnoredAny;

/// Validates JSON, but also accepts Python's `NaN` and `Infinity`. An error's position refers to the original text.
pub(super) fn check(json: &[u8]) -> serde_json::Result<()> {
    if serde_json::from_slice::<IgnoredAny>(json).is_ok() {
        return Ok(());
    }
    let mut masked = Cow::Borrowed(json);
    let mut at = 0;
    while at < json.len() {
        let length = token_length(&json[at..]);
        if length > 1 && json[at] != b'"' {
            // Mask the non-finite number with an empty list of the same length. JSON allows a list exactly where it
            // allows a number.
            masked.to_mut()[at..at + length].copy_from_slice(format!("[{}]", " ".repeat(length - 2)).as_bytes());
        }
        at += length;
    }
    serde_json::from_slice::<IgnoredAny>(&masked).map(drop)
}

/// Removes the spaces of checked JSON, so that a row is one line and has the same cache key however its file is
/// indented. Strings and numbers stay as they are written, except for those that [`NonFinite`] handles.
pub(super) fn stored(json: &str) -> String {
    let mut stored = String::with_capacity(json.len());
    let mut rest = json.trim_ascii_start();
    while !rest.is_empty() {
        let (token, after) = rest.split_at(token_length(rest.as_bytes()));
        let is_special = |number: &&NonFinite| token == number.word || token == number.stored;
        let candidates: &[NonFinite] = if token.len() > 1 { &NonFinite::ALL } else { &[] };
        match candidates.iter().find(is_special) {
            Some(number) if token == number.word => stored.push_str(number.stored),
            Some(number) => stored.extend(["\"", number.word, "\""]),
            None => stored.push_str(token),
        }
        rest = after.trim_ascii_start();
    }
    stored
}

/// Returns the length of the string or non-finite number at the start of `json`, or 1 for any other token.
fn token_length(json: &[u8]) -> usize {
    match json[0] {
        b'"' => {
            let is_unescaped = |at: &usize| json[..*at].iter().rev().take_while(|it| **it == b'\\').count() % 2 == 0;
            memchr::memchr_iter(b'"', json).skip(1).find(is_unescaped).map_or(json.len(), |at| at + 1)
        }
        b'N' | b'I' | b'-' => {
            NonFinite::ALL.iter().find(|it| json.starts_with(it.word.as_bytes())).map_or(1, |it| it.word.len())
        }
        _ => 1,
    }
}
