//! Supports the pattern syntax of GitHub Actions where it differs from globs. `+` and `?` are quantifiers for the
//! preceding character or class, and `**` matches `/` even when it is only part of a path segment.

use std::str::Chars;

/// Translates a pattern to a regular expression without anchors. `None` if the pattern uses none of the syntax that is
/// specific to GitHub Actions, or uses `+` or `?` where they have nothing to repeat, as in `c++`, `v??` and
/// `routes/+page`. `pattern` must be a valid glob.
pub(super) fn regex(pattern: &str) -> Option<String> {
    let mut regex = String::new();
    let mut differs = false;
    let mut can_repeat = false;
    let mut open_braces = 0_usize;
    let mut rest = pattern.chars();
    while let Some(c) = rest.next() {
        let follows_character = std::mem::take(&mut can_repeat);
        match c {
            '+' | '?' if !follows_character => return None,
            '+' | '?' => {
                regex.push(c);
                differs = true;
            }
            '*' if rest.as_str().starts_with('*') => {
                let after = rest.as_str().trim_start_matches('*');
                let begins_name = regex.is_empty() || regex.ends_with('/');
                let after_directories = after.strip_prefix('/').filter(|_| begins_name);
                differs |= !begins_name || (after_directories.is_none() && !after.is_empty());
                regex.push_str(if after_directories.is_some() { "(?:.*/)?" } else { ".*" });
                rest = after_directories.unwrap_or(after).chars();
            }
            '*' => regex.push_str("[^/]*"),
            '/' => regex.push('/'),
            '{' => {
                regex.push_str("(?:");
                open_braces += 1;
            }
            ',' if open_braces > 0 => regex.push('|'),
            '}' => {
                regex.push(')');
                open_braces = open_braces.checked_sub(1)?;
            }
            _ => {
                regex.push_str(&match c {
                    '[' => class(&mut rest)?,
                    '\\' => literal(rest.next()?),
                    _ => literal(c),
                });
                can_repeat = true;
            }
        }
    }
    differs.then_some(regex)
}

/// Consumes and translates the rest of a character class, after its `[`.
fn class(rest: &mut Chars<'_>) -> Option<String> {
    let (members, after) = rest.as_str().split_once(']')?;
    *rest = after.chars();
    let negated = members.strip_prefix(['!', '^']);
    let members: Vec<char> = negated.unwrap_or(members).chars().collect();
    let mut class = String::from(if negated.is_some() { "[^" } else { "[" });
    let mut left = &members[..];
    while let [first, others @ ..] = left {
        class.push_str(&literal(*first));
        left = others;
        if let ['-', last, others @ ..] = left {
            class.push('-');
            class.push_str(&literal(Some(*last).filter(|last| last >= first)?));
            left = others;
        }
    }
    (!members.is_empty()).then(|| class + "]")
}

fn literal(c: char) -> String {
    c.escape_unicode().to_string()
}
