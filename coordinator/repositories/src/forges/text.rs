//! Fits text into the length limits of Git hosts.

/// Truncates a text to at most `chars_max` characters. A truncated text ends with an ellipsis, which counts towards the
/// limit.
pub(super) fn cut(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max - 1) {
        Some((end, _)) if text.chars().count() > chars_max => format!("{}…", &text[..end]),
        _ => text.to_owned(),
    }
}
