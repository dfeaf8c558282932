//! Hints for files that the YAML parser rejects. The parser's messages cite YAML rules, while these hints refer to what
//! the user typed.

const COMMENT: &str = "comments begin with `#`, not with `//`";

/// Returns a hint if the text has a non-ASCII space or starts with a `//` comment. The text is a line, or the start of
/// a line that the parser took for a key.
pub(crate) fn hint_for_line(line: &str) -> Option<String> {
    special_space("it", line).or_else(|| line.trim_start().starts_with("//").then(|| COMMENT.to_owned()))
}

fn special_space(subject: &str, line: &str) -> Option<String> {
    let code = u32::from(line.chars().find(|c| c.is_whitespace() && !c.is_ascii())?);
    Some(format!("{subject} contains a special space, U+{code:04X}: replace it with an ordinary one"))
}

/// Returns a hint for a syntax error at the byte offset `at`.
pub(crate) fn hint(text: &str, at: usize) -> Option<String> {
    let at = text.floor_char_boundary(at);
    let start = text[..at].rfind('\n').map_or(0, |newline| newline + 1);
    let line = text[start..].lines().next().unwrap_or_default();
    // Check the next line's indentation too, because the parser can report wrong indentation at the end of the
    // preceding line.
    let mut indentations = text[start..].lines().take(2).map(|line| &line[..line.len() - line.trim_start().len()]);
    if let Some(hint) = hint_for_line(line) {
        return Some(hint);
    }
    if indentations.any(|indentation| indentation.contains('\t')) {
        return Some("indent with spaces, not with tabs".to_owned());
    }
    if line.trim_start().starts_with("```") {
        return Some("remove this line: it is Markdown, not YAML".to_owned());
    }
    if text[..at].lines().any(|line| line.trim_start().starts_with("//")) {
        return Some(COMMENT.to_owned());
    }
    if text[..at].ends_with('$') && text[at..].starts_with("{{") {
        return Some("inside `{…}` or `[…]`, put a value with a template in quotes".to_owned());
    }
    if is_closed_value(&text[start..at]) {
        return Some("if this is one string, put the whole value in quotes, or on its own line after `|`".to_owned());
    }
    match text[at..].chars().next()? {
        // If a non-ASCII space follows `key:` on the previous line, the parser reads both lines as one string.
        ':' => (text[..start].lines().rfind(|line| !line.trim().is_empty()))
            .and_then(|before| special_space("the line before", before))
            .or_else(|| Some("put a value that contains `: ` in quotes".to_owned())),
        '@' | '`' | '%' | '*' | '&' | '!' => Some("put a value that begins with this character in quotes".to_owned()),
        _ => None,
    }
}

/// Whether the start of a line is a key with a complete list or quoted string, as in `run: [ -f x ] && make`.
fn is_closed_value(start_of_line: &str) -> bool {
    let value = start_of_line.split_once(": ").map_or("", |(_, value)| value.trim());
    let is_enclosed = |(open, close): (char, char)| value.strip_prefix(open).is_some_and(|rest| rest.ends_with(close));
    [('[', ']'), ('"', '"'), ('\'', '\'')].into_iter().any(is_enclosed)
}
