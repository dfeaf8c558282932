//! Finds the expressions in a string and the steps that they refer to, and converts their results.

use indexmap::IndexMap;
use minijinja::value::ValueKind;
use minijinja::{Environment, ErrorKind, Value};
use serde_json::value::RawValue;

use super::row_value::RowValue;
use super::tokens::{Token, tokens};

pub(super) const OPEN: &str = "${{";
pub(super) const CLOSE: &str = "}}";

/// A piece of a template string: literal text or an expression.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Piece<'a> {
    Text(&'a str),
    /// An expression. `code` is the part between the braces, and `whole` includes the braces.
    Expression {
        code: &'a str,
        whole: &'a str,
    },
    /// The rest of the line after an [`OPEN`] that is never closed.
    Unclosed(&'a str),
}

/// Splits a string into literal text and `${{ … }}` expressions.
pub(super) fn pieces(text: &str) -> Vec<Piece<'_>> {
    let mut pieces = Vec::new();
    let mut rest = text;
    while let Some(start) = rest.find(OPEN) {
        let after = &rest[start + OPEN.len()..];
        let Some(length) = end_of(after) else {
            pieces.push(Piece::Unclosed(rest[start..].lines().next().unwrap_or_default()));
            return pieces;
        };
        let whole = &rest[start..start + OPEN.len() + length + CLOSE.len()];
        pieces.extend([Piece::Text(&rest[..start]), Piece::Expression { code: after[..length].trim(), whole }]);
        rest = &after[length + CLOSE.len()..];
    }
    pieces.push(Piece::Text(rest));
    pieces
}

/// The code between the braces, if the string consists of exactly one `${{ … }}`.
pub(super) fn only_expression(text: &str) -> Option<&str> {
    match pieces(text.trim())[..] {
        [Piece::Text(""), Piece::Expression { code, .. }, Piece::Text("")] => Some(code),
        _ => None,
    }
}

/// The offset of the first `}}` that is not in quotes.
fn end_of(text: &str) -> Option<usize> {
    let mut quote = None;
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match (quote, c) {
            (Some(_), '\\') => {
                chars.next();
            }
            (Some(open), _) if c == open => quote = None,
            (None, '"' | '\'') => quote = Some(c),
            (None, '}') if text[at..].starts_with(CLOSE) => return Some(at),
            _ => {}
        }
    }
    None
}

/// A step that an expression names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reference {
    /// The step's name as written in the expression.
    pub(super) step: String,
    /// Whether the reference has the form `outcome("NAME")` rather than `steps.NAME`.
    pub(super) is_outcome: bool,
    /// The name of the value in `steps.NAME.KEY`. `None` if the expression computes the name, or reads no single value.
    pub(super) key: Option<String>,
}

/// The steps that an expression refers to. Step names must be literals, because the steps become dependencies before
/// the expression is evaluated.
pub(super) fn references(code: &str) -> Result<Vec<Reference>, &'static str> {
    use Token::{Quoted, Sign, Word};
    let tokens = tokens(code);
    let mut found = Vec::new();
    for at in (0..tokens.len()).filter(|at| *at == 0 || tokens[at - 1] != Sign('.')) {
        let Word(word) = &tokens[at] else { continue };
        let (step, key) = match (word.as_str(), &tokens[at + 1..]) {
            ("steps", rest) => {
                let hint = "write the step's name out: `steps.NAME.KEY` or `steps[\"NAME\"].KEY`";
                let (step, rest) = accessed(rest).ok_or(hint)?;
                (step, accessed(rest).map(|(key, _)| key))
            }
            ("outcome", [Sign('('), Quoted(step), Sign(')'), ..]) => (step, None),
            ("outcome", _) => return Err("write the step's name out: `outcome(\"NAME\")`"),
            _ => continue,
        };
        found.push(Reference { step: step.clone(), is_outcome: word == "outcome", key: key.cloned() });
    }
    Ok(found)
}

/// If the tokens begin with `.NAME` or `["NAME"]`, returns the name and the tokens after it.
fn accessed(tokens: &[Token]) -> Option<(&String, &[Token])> {
    use Token::{Quoted, Sign, Word};
    match tokens {
        [Sign('.'), Word(name), rest @ ..] | [Sign('['), Quoted(name), Sign(']'), rest @ ..] => Some((name, rest)),
        _ => None,
    }
}

/// Why an expression has no result.
#[derive(Debug)]
pub(super) enum Failure {
    /// The expression uses a value that does not exist.
    Undefined,
    /// Any other failure. The string is the rest of an error message that begins with the expression.
    Other(String),
}

impl Failure {
    pub(super) fn sentence(&self, whole: &str) -> String {
        match self {
            Self::Undefined => format!("`{whole}` uses a value that does not exist"),
            Self::Other(rest) => format!("`{whole}` {rest}"),
        }
    }
}

/// Evaluates an expression. `code` must already be [translated](super::operators::translate).
pub(super) fn evaluate(environment: &Environment<'_>, code: &str, context: Value) -> Result<Value, Failure> {
    let value = environment.compile_expression_owned(code.to_owned()).and_then(|expression| expression.eval(context));
    let value = value.map_err(|bad| match (bad.kind(), bad.detail()) {
        (ErrorKind::UndefinedError, _) => Failure::Undefined,
        (_, Some(detail)) => Failure::Other(format!("fails: {detail}")),
        (kind, None) => Failure::Other(format!("fails: {kind}")),
    })?;
    if value.is_undefined() { Err(Failure::Undefined) } else { Ok(value) }
}

/// Converts an expression's result to a string.
pub(super) fn text_of(value: &Value) -> Result<String, Failure> {
    match value.kind() {
        ValueKind::Bool => Ok(value.is_true().to_string()),
        ValueKind::String | ValueKind::Number => Ok(value.to_string()),
        kind => {
            let json = RowValue::json_of(value).is_some().then(|| value.to_string());
            json.ok_or_else(|| Failure::Other(format!("is a {kind}, not a text")))
        }
    }
}

/// Converts an expression's result to a boolean. Values are strings, so the strings `true` and `false` are accepted
/// too. Any other string is an error, because the author has probably forgotten a comparison.
pub(super) fn truth_of(value: &Value) -> Result<bool, Failure> {
    match (value.kind(), value.as_str()) {
        (ValueKind::Bool, _) => Ok(value.is_true()),
        (_, Some(word)) if word.eq_ignore_ascii_case("true") => Ok(true),
        (_, Some(word)) if word.eq_ignore_ascii_case("false") => Ok(false),
        _ => Err(Failure::Other(format!("is {}, not true or false; compare it with `==`", shown(value)))),
    }
}

/// Converts an expression's result to a list of strings. The result must be a list, or a string that holds a JSON list.
pub(super) fn list_of(value: &Value) -> Result<Vec<String>, Failure> {
    let text = |item| match item {
        Item::Text(text) => Ok(text),
        Item::Object(_) => Err(no_value()),
    };
    items_of(value)?.into_iter().map(text).collect()
}

/// An entry of a list.
pub(super) enum Item {
    Text(String),
    /// The fields of an object, except those that are `null`. A field that is a list or an object is kept as JSON.
    Object(IndexMap<String, String>),
}

/// Like [`list_of`], but a JSON list may also contain objects.
pub(super) fn items_of(value: &Value) -> Result<Vec<Item>, Failure> {
    let no_list = || Failure::Other(format!("is {}, not a list such as [\"a\", \"b\"]", shown(value)));
    if let Some(text) = value.as_str() {
        // Keep the items as raw JSON, so that 3.10 keeps its trailing zero.
        let items: Vec<&RawValue> = serde_json::from_str(text).map_err(|_| no_list())?;
        let text = |raw: &RawValue| serde_json::from_str(raw.get()).unwrap_or_else(|_| raw.get().to_owned());
        let item = |item: &RawValue| match item.get().chars().next() {
            Some('[' | 'n') => Err(no_value()),
            Some('{') => {
                let fields: IndexMap<String, Option<&RawValue>> =
                    serde_json::from_str(item.get()).map_err(|_| no_list())?;
                Ok(Item::Object(fields.into_iter().filter_map(|(key, raw)| Some((key, text(raw?)))).collect()))
            }
            _ => Ok(Item::Text(text(item))),
        };
        return items.into_iter().map(item).collect();
    }
    let items = value.try_iter().ok().filter(|_| matches!(value.kind(), ValueKind::Seq | ValueKind::Iterable));
    items.ok_or_else(no_list)?.map(|item| text_of(&item).map(Item::Text)).collect()
}

fn no_value() -> Failure {
    Failure::Other("has an entry that is not a string, number or boolean".to_owned())
}

/// Rewrites `matrix.python-version` as `matrix["python-version"]`. The dash stays a subtraction if `has` says that
/// `matrix.python` exists and the longer name does not.
pub(super) fn with_dashed_names(code: &str, has: impl Fn(&str, &str) -> bool) -> String {
    let mut written = String::new();
    let mut rest = code;
    let mut quote = None;
    while let Some(next) = rest.chars().next() {
        let begins_word =
            quote.is_none() && !written.ends_with(|c: char| c.is_alphanumeric() || matches!(c, '_' | '.'));
        let after = |group: &'static str| Some((group, rest.strip_prefix(group)?.strip_prefix('.')?));
        if let Some((group, tail)) = ["matrix", "parameters"].into_iter().find_map(after).filter(|_| begins_word) {
            let whole = name_at(tail);
            let mut names = [whole].into_iter().chain(whole.rmatch_indices('-').map(|(at, _)| &whole[..at]));
            let name = names.find(|name| has(group, name)).unwrap_or(whole);
            // Also handle `matrix.KEY.FIELD`, because a matrix value can be an object whose field names contain dashes.
            let field = tail[name.len()..].strip_prefix('.').filter(|_| group == "matrix").map_or_default(name_at);
            if name.contains('-') || field.contains('-') {
                written.push_str(group);
                rest = &rest[group.len()..];
                for part in [name, field].into_iter().filter(|part| !part.is_empty()) {
                    written.extend(if part.contains('-') { ["[\"", part, "\"]"] } else { [".", part, ""] });
                    rest = &rest[1 + part.len()..];
                }
                continue;
            }
        }
        let is_escape = quote.is_some() && next == '\\';
        let length = rest.chars().take(1 + usize::from(is_escape)).map(char::len_utf8).sum();
        quote = match quote {
            Some(open) => Some(open).filter(|open| *open != next),
            None => Some(next).filter(|c| matches!(c, '"' | '\'')),
        };
        written.push_str(&rest[..length]);
        rest = &rest[length..];
    }
    written
}

/// Returns the name at the start of `text`.
fn name_at(text: &str) -> &str {
    let name = text.split(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '-')).next();
    name.unwrap_or_default().trim_end_matches('-')
}

/// Formats a value for an error message, truncating it if it is long.
fn shown(value: &Value) -> String {
    let text = value.to_string();
    let end = text.floor_char_boundary(60);
    format!("{:?}{}", &text[..end], if end < text.len() { "…" } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_steps_of_an_expression_are_found_outside_its_texts() {
        let code = r#"steps.a.x ~ steps['b c'].y if outcome("d") == "steps.e" else matrix.steps"#;
        let found: Vec<_> = references(code).unwrap().into_iter().map(|it| (it.step, it.is_outcome)).collect();
        assert_eq!(found, [("a".to_owned(), false), ("b c".to_owned(), false), ("d".to_owned(), true)]);
        assert!(references("steps[matrix.name].x").is_err() && references("outcome('a' ~ 'b')").is_err());
    }

    #[test]
    fn a_dash_is_part_of_a_name_unless_the_name_before_it_exists() {
        let spelled = |code| with_dashed_names(code, |_, name| matches!(name, "n" | "py-version"));
        assert_eq!(spelled("matrix.py-version ~ parameters.a-b"), r#"matrix["py-version"] ~ parameters["a-b"]"#);
        assert_eq!(spelled("matrix.py-version-1"), r#"matrix["py-version"]-1"#);
        assert_eq!(spelled("matrix.n.py-version | int"), r#"matrix.n["py-version"] | int"#);
        for same in ["matrix.n-1", r"'\'matrix.a-b'", "steps.matrix.a-b", "matrix.a - b"] {
            assert_eq!(spelled(same), same);
        }
    }

    #[test]
    fn a_list_is_json_whose_numbers_stay_as_they_are_written() {
        assert_eq!(list_of(&r#"["a b", 3.10, true]"#.into()).unwrap(), ["a b", "3.10", "true"]);
        assert!(list_of(&" [] ".into()).unwrap().is_empty());
        for wrong in ["a,b", "", "{}", "[[1]]", "[null]"] {
            assert!(list_of(&wrong.into()).is_err(), "{wrong}");
        }
    }
}
