//! Computes the escaped forms that a secret has in quoted strings of shells, JSON and other formats, so that they are
//! masked in output too.

/// How one format escapes a character. `None` means that the character is unchanged.
type Escape = fn(char) -> Option<String>;

const ESCAPES: [Escape; 23] = [
    // The escapes that shells use in `set -x`, `export -p`, `declare -p`, `printf %q`.
    |c| (c == '\'').then(|| r"'\''".to_owned()),
    |c| (c == '\'').then(|| r#"'"'"'"#.to_owned()),
    |c| backslashed(c, "\"\\$`"),
    |c| backslashed(c, " !\"$&'()*,;<>?[\\]^`{|}"),
    |c| in_c(c, "'\\"),
    |c| in_c(c, "'\\").or_else(|| beyond_ascii(c, |byte| format!("\\{byte:03o}"))),
    // JSON escaping: the standard variant, the variants of Python, PHP and Go, and JSON nested in a JSON string.
    json,
    json_in_ascii,
    |c| backslashed(c, "/").or_else(|| json_in_ascii(c)),
    |c| if matches!(c, '<' | '>' | '&') { Some(utf16(c)) } else { json(c) },
    |c| json(c).map(|once| escaped(&once, json)),
    |c| json_in_ascii(c).map(|once| escaped(&once, json)),
    // The escaping in Python's `repr` of `str` and `bytes`. Python prefers the kind of quotes that the text does not
    // contain.
    |c| in_c(c, "\\"),
    |c| in_c(c, "\\").or_else(|| beyond_ascii(c, |byte| format!("\\x{byte:02x}"))),
    |c| in_c(c, "'\\").or_else(|| beyond_ascii(c, |byte| format!("\\x{byte:02x}"))),
    // Doubled quotes: single ones in YAML and SQL, and double ones in CSV.
    |c| (c == '\'').then(|| "''".to_owned()),
    |c| (c == '"').then(|| "\"\"".to_owned()),
    // The entities in XML text and attributes, as in test reports, and in HTML.
    |c| entity(c, None, None),
    |c| entity(c, Some("quot"), None),
    |c| entity(c, Some("quot"), Some("apos")),
    |c| entity(c, Some("quot"), Some("#x27")),
    |c| entity(c, Some("quot"), Some("#39")),
    |c| entity(c, Some("#34"), Some("#39")),
];

/// Returns `text` escaped in each supported format, omitting the results that equal `text`.
pub(super) fn forms(text: &str) -> impl Iterator<Item = String> {
    ESCAPES.into_iter().map(|escape| escaped(text, escape)).filter(move |form| form != text)
}

fn escaped(text: &str, escape: Escape) -> String {
    let mut form = String::with_capacity(text.len());
    for c in text.chars() {
        match escape(c) {
            Some(written) => form.push_str(&written),
            None => form.push(c),
        }
    }
    form
}

fn backslashed(c: char, special: &str) -> Option<String> {
    special.contains(c).then(|| format!("\\{c}"))
}

fn in_c(c: char, special: &str) -> Option<String> {
    if matches!(c, '\n' | '\r' | '\t') { Some(c.escape_default().to_string()) } else { backslashed(c, special) }
}

fn beyond_ascii(c: char, write: fn(u8) -> String) -> Option<String> {
    (!c.is_ascii()).then(|| c.to_string().bytes().map(write).collect())
}

fn json(c: char) -> Option<String> {
    in_c(c, "\"\\").or_else(|| (c < ' ').then(|| utf16(c)))
}

fn json_in_ascii(c: char) -> Option<String> {
    if c.is_ascii() { json(c) } else { Some(utf16(c)) }
}

fn utf16(c: char) -> String {
    c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect::<Vec<_>>().concat()
}

/// Escapes a character as an XML or HTML entity. XML and HTML writers use different entities for double and single
/// quotes.
fn entity(c: char, double: Option<&str>, single: Option<&str>) -> Option<String> {
    let name = match c {
        '&' => "amp",
        '<' => "lt",
        '>' => "gt",
        '"' => double?,
        '\'' => single?,
        _ => return None,
    };
    Some(format!("&{name};"))
}
