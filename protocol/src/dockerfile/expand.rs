//! Expands a word as `BuildKit` does: its quotes, escapes and variables.

use std::iter::Peekable;
use std::str::Chars;

use super::dialects::Expansion;
use super::patterns::Pattern;
use super::value::{Problem, VALUE_BYTES_MAX};
use super::variables::Variables;

/// The maximum nesting depth of defaults, as in `${A:-${B:-c}}`.
const DEPTH_MAX: u32 = 8;

pub(super) fn expand(word: &str, escape: char, variables: &Variables) -> Result<String, Problem> {
    Lexer { rest: word.chars().peekable(), escape, variables, depth: 0 }.until(None, Escapes::Remove)
}

/// What happens to an escape character.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Escapes {
    Remove,
    /// The word is a pattern or a replacement.
    Keep,
}

/// What follows a variable's name between the braces.
enum Modifier {
    None,
    /// `-`, `+` or `?`. With a colon, an empty value counts as unset.
    Condition {
        sign: char,
        has_colon: bool,
        word: String,
    },
    /// `#` or `%`. If the word starts with the same sign, the longest match is removed.
    Trim {
        sign: char,
        word: String,
    },
    Replace {
        all: bool,
        pattern: String,
        replacement: String,
    },
}

struct Lexer<'a> {
    rest: Peekable<Chars<'a>>,
    escape: char,
    variables: &'a Variables,
    depth: u32,
}

impl Lexer<'_> {
    /// Expands the text up to the character `end`, or else all of it.
    fn until(&mut self, end: Option<char>, escapes: Escapes) -> Result<String, Problem> {
        let mut text = String::new();
        while text.len() <= VALUE_BYTES_MAX {
            match self.rest.next() {
                next if next == end => return Ok(text),
                None => break,
                Some('$') => text += &self.variable()?,
                Some(quote @ ('"' | '\'')) => text += &self.quoted(quote, escapes)?,
                Some(next) if next == self.escape => {
                    text.extend((escapes == Escapes::Keep).then_some(next));
                    text.extend(self.rest.next());
                }
                Some(next) => text.push(next),
            }
        }
        Err(Problem::Unknown)
    }

    fn quoted(&mut self, quote: char, escapes: Escapes) -> Result<String, Problem> {
        let escape = self.escape;
        let mut text = String::new();
        while text.len() <= VALUE_BYTES_MAX {
            match self.rest.next().ok_or(Problem::Unknown)? {
                next if next == quote => return Ok(text),
                // The versions of `BuildKit` disagree about a quoted escape character in a pattern.
                next if next == escape && escapes == Escapes::Keep => break,
                next if quote == '\'' => text.push(next),
                '$' => text += &self.variable()?,
                next if next == escape => {
                    text.push(self.rest.next_if(|c| ['"', '$', escape].contains(c)).unwrap_or(escape));
                }
                next => text.push(next),
            }
        }
        Err(Problem::Unknown)
    }

    /// Expands what follows a `$`.
    fn variable(&mut self) -> Result<String, Problem> {
        let has_braces = self.rest.next_if_eq(&'{').is_some();
        let name = self.name()?;
        if name.is_empty() {
            return if has_braces { Err(Problem::Unknown) } else { Ok("$".to_owned()) };
        }
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Problem::Unknown);
        }
        let modifier = if has_braces { self.modifier()? } else { Modifier::None };
        self.depth -= 1;
        modifier.apply(self.variables.get(&name)?, self.variables)
    }

    fn name(&mut self) -> Result<String, Problem> {
        if let Some(special) = self.rest.next_if(|c| "@*#?-$!".contains(*c)) {
            return Ok(special.to_string());
        }
        let is_number = self.rest.peek().is_some_and(char::is_ascii_digit);
        let is_part = |c: &char| c.is_ascii_digit() || !is_number && (c.is_ascii_alphabetic() || *c == '_');
        let name = std::iter::from_fn(|| self.rest.next_if(is_part)).collect();
        // Go and Rust count different characters as letters.
        if self.rest.peek().is_none_or(char::is_ascii) { Ok(name) } else { Err(Problem::Unknown) }
    }

    /// Reads up to the closing brace.
    fn modifier(&mut self) -> Result<Modifier, Problem> {
        let has_colon = self.rest.next_if_eq(&':').is_some();
        let (modifier, since) = match (self.rest.next(), has_colon) {
            (Some('}'), false) => return Ok(Modifier::None),
            (Some(sign @ ('-' | '+' | '?')), _) => {
                let word = self.until(Some('}'), Escapes::Remove)?;
                let since =
                    if has_colon || sign == '?' { Expansion::ColonModifiers } else { Expansion::PlainModifiers };
                (Modifier::Condition { sign, has_colon, word }, since)
            }
            (Some(sign @ ('#' | '%')), false) => {
                (Modifier::Trim { sign, word: self.until(Some('}'), Escapes::Keep)? }, Expansion::Patterns)
            }
            (Some('/'), false) => {
                let all = self.rest.next_if_eq(&'/').is_some();
                let pattern = self.until(Some('/'), Escapes::Keep)?;
                let replacement = self.until(Some('}'), Escapes::Keep)?;
                (Modifier::Replace { all, pattern, replacement }, Expansion::Patterns)
            }
            _ => return Err(Problem::Unknown),
        };
        if self.variables.rules < since { Err(Problem::Rejected) } else { Ok(modifier) }
    }
}

impl Modifier {
    fn apply(self, value: Option<&str>, variables: &Variables) -> Result<String, Problem> {
        if let Some(name) = value.and_then(|value| variables.open_name(value)) {
            return Ok(format!("${{{name}{}}}", self.text()));
        }
        let text = value.unwrap_or_default();
        match self {
            Self::None => Ok(text.to_owned()),
            Self::Condition { sign, has_colon, word } => {
                match (sign, value.is_some() && !(has_colon && text.is_empty())) {
                    ('-', false) | ('+', true) => Ok(word),
                    ('?', false) => Err(Problem::Rejected),
                    _ => Ok(text.to_owned()),
                }
            }
            // The wildcards of `BuildKit` stop at a line break.
            _ if text.contains('\n') => Err(Problem::Unknown),
            Self::Trim { sign, word } => {
                let longest = word.starts_with(sign);
                let pattern = Pattern::parse(&word[usize::from(longest)..], &variables.budget)?;
                if sign == '#' { pattern.trim_start(text, longest) } else { pattern.trim_end(text, longest) }
            }
            Self::Replace { all, pattern, replacement } => {
                Pattern::parse(&pattern, &variables.budget)?.replace(text, &replacement, all)
            }
        }
    }

    fn text(&self) -> String {
        match self {
            Self::None => String::new(),
            Self::Condition { sign, has_colon, word } => format!("{}{sign}{word}", if *has_colon { ":" } else { "" }),
            Self::Trim { sign, word } => format!("{sign}{word}"),
            Self::Replace { all, pattern, replacement } => {
                format!("{}{pattern}/{replacement}", if *all { "//" } else { "/" })
            }
        }
    }
}
