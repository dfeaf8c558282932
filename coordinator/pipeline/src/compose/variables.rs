//! The variables of a compose file, and its environment files. The crate dotenvy cannot read those, because it would
//! fill in the coordinator's own environment. The expander of Dockerfiles does not fit either, because Compose has its
//! own rules for quotes and for `$$`.

use std::collections::BTreeMap;

use super::model::Project;
use super::values::{Read, wrong};
use crate::syntax::tree::{Node, Value};

/// How much text variables and environment files may add. Each line of such a file could double it.
const BYTES_MAX: usize = 1 << 20;

/// How deeply `${A:-${B}}` can be nested.
const DEPTH_MAX: usize = 16;

type Known = BTreeMap<String, String>;

pub(super) struct Variables {
    known: Known,
    bytes: usize,
}

impl Variables {
    /// The client's variables, and below them those of `.env`.
    pub(super) fn of(project: &Project<'_>) -> Result<Self, String> {
        let mut variables = Self { known: project.variables.clone(), bytes: 0 };
        let mut known = Known::new();
        variables.read_file(project, ".env", &mut known)?;
        known.append(&mut variables.known);
        Ok(Self { known, ..variables })
    }

    pub(super) fn get(&self, name: &str) -> Option<String> {
        self.known.get(name).cloned()
    }

    /// Replaces the variables in all values.
    pub(super) fn fill(&mut self, node: &mut Node) -> Read<()> {
        match &mut node.value {
            Value::List(items) => items.iter_mut().try_for_each(|item| self.fill(item))?,
            Value::Map(entries) => entries.iter_mut().try_for_each(|entry| self.fill(&mut entry.node))?,
            Value::Scalar { text, .. } if text.contains('$') => {
                let text = self.expand(text, &Known::new(), 0).map_err(|reason| wrong(node, reason))?;
                node.value = Value::Scalar { text, plain: false };
            }
            Value::Scalar { .. } => {}
        }
        Ok(())
    }

    /// Adds the variables of an environment file to `all`. Returns whether the file exists.
    pub(super) fn read_file(&mut self, project: &Project<'_>, path: &str, all: &mut Known) -> Result<bool, String> {
        let in_file = |reason| format!("{path}: {reason}");
        let Some(text) = (project.read)(&project.path(path)?).map_err(in_file)? else { return Ok(false) };
        self.spend(&text).map_err(in_file)?;
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
        let mut rest = text.trim_start();
        while !rest.is_empty() {
            let line = || text[..text.len() - rest.len()].matches('\n').count() + 1;
            rest = self.read_line(rest, all).map_err(|reason| format!("{path}:{}: {reason}", line()))?.trim_start();
        }
        Ok(true)
    }

    /// Returns the text after the line. A value in quotes can have several lines.
    fn read_line<'a>(&mut self, text: &'a str, all: &mut Known) -> Result<&'a str, String> {
        let line_of = |text: &'a str| text.split_once('\n').unwrap_or((text, ""));
        let text = text.strip_prefix("export ").unwrap_or(text);
        let (line, next) = line_of(text);
        let (name, rest) = text.split_at(line.find(['=', ':']).unwrap_or(line.len()));
        let name = name.trim().to_owned();
        if line.starts_with('#') {
            return Ok(next);
        }
        if name.is_empty() || name.contains(char::is_whitespace) {
            return Err("write NAME=VALUE".to_owned());
        }
        let Some(value) = rest.strip_prefix(['=', ':']).map(|it| it.trim_start_matches([' ', '\t'])) else {
            all.extend(self.get(&name).map(|value| (name, value)));
            return Ok(next);
        };
        let (template, next) = match value.chars().next() {
            Some(quote @ ('"' | '\'')) => unquote(&value[1..], quote)?,
            _ => (line_of(value).0.split(" #").next().unwrap_or_default().trim_end().to_owned(), next),
        };
        all.insert(name, self.expand(&template, all, 0)?);
        Ok(next)
    }

    /// `earlier` has the variables that an environment file has set so far.
    fn expand(&mut self, mut text: &str, earlier: &Known, depth: usize) -> Result<String, String> {
        let mut expanded = String::new();
        while let Some((before, rest)) = text.split_once('$') {
            expanded.push_str(before);
            let expression;
            (expression, text) = rest.strip_prefix('{').map_or_else(|| Ok(split_name(rest)), split_braces)?;
            if text.len() == rest.len() {
                text = rest.strip_prefix('$').unwrap_or(rest);
                expanded.push('$');
            } else {
                let value = self.evaluate(expression, earlier, depth)?;
                self.spend(&value)?;
                expanded.push_str(&value);
            }
        }
        Ok(expanded + text)
    }

    fn evaluate(&mut self, expression: &str, earlier: &Known, depth: usize) -> Result<String, String> {
        let invalid = || Err(format!("`${{{expression}}}` is not a variable; write `$$` for a dollar sign"));
        let (name, rest) = split_name(expression);
        let value = self.known.get(name).or(earlier.get(name)).filter(|it| !(it.is_empty() && rest.starts_with(':')));
        match (rest.strip_prefix(':').unwrap_or(rest).split_at_checked(1), value.cloned()) {
            _ if name.is_empty() || depth == DEPTH_MAX => invalid(),
            (None, value) if rest.is_empty() => Ok(value.unwrap_or_default()),
            (Some(("-" | "?", _)), Some(value)) => Ok(value),
            (Some(("-", other)), None) | (Some(("+", other)), Some(_)) => self.expand(other, earlier, depth + 1),
            (Some(("+", _)), None) => Ok(String::new()),
            (Some(("?", reason)), None) => Err(format!("the variable {name} has no value: {reason}")),
            _ => invalid(),
        }
    }

    fn spend(&mut self, text: &str) -> Result<(), String> {
        self.bytes += text.len();
        if self.bytes > BYTES_MAX { Err(format!("the variables have more than {BYTES_MAX} bytes")) } else { Ok(()) }
    }
}

fn split_name(text: &str) -> (&str, &str) {
    let is_part =
        |(at, byte): &(usize, u8)| *byte == b'_' || byte.is_ascii_alphabetic() || *at > 0 && byte.is_ascii_digit();
    text.split_at(text.bytes().enumerate().take_while(is_part).count())
}

/// Splits the text after an opening brace at the matching one.
fn split_braces(text: &str) -> Result<(&str, &str), String> {
    let mut open = 1;
    let end = text.bytes().position(|byte| {
        open += i32::from(byte == b'{') - i32::from(byte == b'}');
        open == 0
    });
    end.map(|end| (&text[..end], &text[end + 1..])).ok_or_else(|| "`${` is not closed".to_owned())
}

/// Reads the text after an opening quote. Returns a template for its value, and the rest.
fn unquote(text: &str, quote: char) -> Result<(String, &str), String> {
    let mut template = String::new();
    let mut chars = text.chars();
    while let Some(next) = chars.next() {
        match (next, quote) {
            _ if next == quote => return Ok((template, chars.as_str())),
            ('$', '\'') => template.push_str("$$"),
            ('\\', _) => match (chars.next().unwrap_or_default(), quote) {
                ('n', '"') => template.push('\n'),
                ('r', '"') => template.push('\r'),
                ('t', '"') => template.push('\t'),
                ('$', '"') => template.push_str("$$"),
                ('$', _) => template.push_str("\\$$"),
                (escaped @ ('\\' | '"'), '"') | (escaped @ '\'', '\'') => template.push(escaped),
                (other, _) => template.extend(['\\', other]),
            },
            _ => template.push(next),
        }
    }
    Err("a quote is not closed".to_owned())
}
