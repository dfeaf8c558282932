//! Fits text into the length limits of Git hosts.

/// Shortens a text to `chars_max` characters, of which the last is then an ellipsis.
pub(super) fn cut(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max - 1) {
        Some((end, _)) if text.chars().count() > chars_max => format!("{}…", &text[..end]),
        _ => text.to_owned(),
    }
}
