//! What Docker Compose makes of a scalar, where that is not its text. `tests/docker` compares the two.

/// Splits a command into words. No crate has these rules: there are no comments, a backslash escapes everything outside
/// single quotes, and the command ends at a shell's operator.
pub(super) fn split_words(command: &str) -> Result<Vec<String>, &'static str> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut closing = None;
    let mut chars = command.chars();
    while let Some(next) = chars.next() {
        let kept = match (next, closing) {
            ('\\', _) if closing != Some('\'') => Some(chars.next().ok_or("the command ends with a backslash")?),
            (_, Some(end)) if next == end => closing.take().filter(|end| ")`".contains(*end)),
            ('"' | '\'' | '`' | '(', None) => {
                closing = Some(if next == '(' { ')' } else { next });
                "(`".contains(next).then_some(next)
            }
            (' ' | '\t' | '\r' | '\n', None) => {
                words.extend(word.take());
                continue;
            }
            (';' | '&' | '|' | '<' | '>', None) => {
                word.take_if(|word| next == '>' && word.starts_with(|first: char| first.is_ascii_digit()));
                break;
            }
            _ => Some(next),
        };
        word.get_or_insert_default().extend(kept);
    }
    words.extend(word);
    if closing.is_none() { Ok(words) } else { Err("a quote or a parenthesis is not closed") }
}

/// The value of a variable that is written without quotes, if it is a number or a boolean. Go prints those anew.
pub(super) fn reprinted(written: &str) -> Option<String> {
    if ["True", "TRUE", "False", "FALSE"].contains(&written) {
        return Some(written.to_ascii_lowercase());
    }
    let number = written.replace('_', "").to_ascii_lowercase();
    let unsigned = number.strip_prefix(['+', '-']).unwrap_or(&number);
    if written.starts_with('_') || unsigned.is_empty() {
        return None;
    }
    let prefixes = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8), ("", 10)];
    let (digits, radix) = prefixes.iter().find_map(|(prefix, radix)| Some((unsigned.strip_prefix(prefix)?, *radix)))?;
    if let Some(whole) = u64::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+')) {
        return Some(format!("{}{whole}", if number.starts_with('-') { "-" } else { "" }));
    }
    let float = number.parse::<f64>().ok().filter(|float| float.is_finite())?;
    let scientific = format!("{float:e}");
    let (mantissa, exponent) = scientific.split_once('e')?;
    let exponent: i32 = exponent.parse().ok()?;
    Some(if (-4..6).contains(&exponent) { float.to_string() } else { format!("{mantissa}e{exponent:+03}") })
}
