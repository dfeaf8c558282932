//! Reads `--secrets-file`: `NAME=value` lines, as in the `.env` files of other tools. Nothing is expanded.

use std::collections::BTreeMap;

use longshore_protocol::secret::check_secret_name;

/// Parses a secrets file into values by name. An error gives the line number, but never quotes the line.
pub(super) fn parse(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut secrets = BTreeMap::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let wrong =
            |reason: &str| format!("line {}: {reason}", text[..text.len() - rest.len()].matches('\n').count() + 1);
        let (line, mut next) = split_line(rest);
        if !line.starts_with('#') {
            let equals =
                line.find('=').ok_or_else(|| wrong("write NAME=value, and a value of several lines in quotes"))?;
            let name = line[..equals].trim_end();
            let name = name.strip_prefix("export ").unwrap_or(name).trim_start();
            check_secret_name(name).map_err(|reason| wrong(&reason))?;
            let (value, after) = value(&rest[equals + 1..]).map_err(wrong)?;
            if secrets.insert(name.to_owned(), value).is_some() {
                return Err(wrong("an earlier line has the same name"));
            }
            next = after;
        }
        rest = next.trim_start();
    }
    Ok(secrets)
}

/// Parses the value at the start of `text`. Returns the value and the remaining lines.
fn value(text: &str) -> Result<(String, &str), &'static str> {
    let (line, next) = split_line(text);
    let mut chars = text.trim_start_matches(|c: char| c.is_whitespace() && c != '\n').chars();
    let quote = match chars.next() {
        Some(quote @ ('"' | '\'')) => quote,
        Some('“' | '„' | '‘' | '«') => {
            return Err("the value begins with a typographic quote; write `\"` or `'`");
        }
        // A `#` after a space is ambiguous: some tools read it as a comment, and others as part of the value.
        _ if line.contains(" #") || line.contains("\t#") => {
            return Err("put a value in quotes if ` #` follows or is part of it");
        }
        _ => return Ok((line.trim().to_owned(), next)),
    };
    let mut value = String::new();
    loop {
        match chars.next().ok_or("the quote is never closed")? {
            c if c == quote => break,
            '\\' if quote == '"' && chars.as_str().starts_with(['n', '"', '\\', '$']) => {
                value.extend(chars.next().map(|c| if c == 'n' { '\n' } else { c }));
            }
            c => value.push(c),
        }
    }
    match split_line(chars.as_str()) {
        (after, next) if after.trim().is_empty() || after.trim().starts_with('#') => Ok((value, next)),
        _ => Err("something follows the closing quote"),
    }
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

#[cfg(test)]
mod tests {
    use longshore_protocol::encoding::decode_lines;

    use super::*;

    #[test]
    fn values_are_plain_or_in_quotes() {
        let text = "# comment\n\nA=a=b#$c\\n\n export B = b b \nC='1\n\\n \"2\"' # why\nD=\"1\\n\\\"\\x\"\nE=\nF=f";
        let expected =
            [("A", "a=b#$c\\n"), ("B", "b b"), ("C", "1\n\\n \"2\""), ("D", "1\n\"\\x"), ("E", ""), ("F", "f")];
        for line_end in ["\n", "\r\n", "\r"] {
            let read = parse(&decode_lines(text.replace('\n', line_end).into()).unwrap()).unwrap();
            assert_eq!(read.iter().map(|(name, value)| (&**name, &**value)).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn an_error_names_its_line_and_shows_no_value() {
        for (line, reason) in [
            ("hunter2", "write NAME=value"),
            ("hunter2+/=", "the name of a secret"),
            ("A=hunter2", "the same name"),
            ("B='hunter2", "never closed"),
            ("B='hunter'2", "follows the closing quote"),
            ("B=hunter2 # old", "in quotes"),
            ("B=“hunter2”", "typographic"),
        ] {
            let error = parse(&format!("A='1\n2'\n\n{line}\n")).unwrap_err();
            assert!(error.starts_with("line 4: ") && error.contains(reason) && !error.contains("hunter"), "{error}");
        }
    }
}
