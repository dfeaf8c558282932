//! Expressions: where they stand in a text, which steps they name, and what their results are worth.

use minijinja::value::ValueKind;
use minijinja::{Environment, ErrorKind, Value};

pub(super) const OPEN: &str = "${{";
pub(super) const CLOSE: &str = "}}";

/// A piece of a text.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Piece<'a> {
    Text(&'a str),
    /// `whole` has the braces too.
    Expression {
        code: &'a str,
        whole: &'a str,
    },
    /// The rest of the line after an [`OPEN`] that is never closed.
    Unclosed(&'a str),
}

/// Splits a text at its `${{ … }}`.
pub(super) fn pieces(text: &str) -> Vec<Piece<'_>> {
    let (mut pieces, mut rest) = (Vec::new(), text);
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

/// The code of a text that is one `${{ … }}` and nothing else.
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

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Token {
    Word(String),
    Quoted(String),
    Sign(char),
}

/// Enough of an expression's syntax to find names in it.
pub(super) fn tokens(code: &str) -> Vec<Token> {
    let is_letter = |c: &char| c.is_alphanumeric() || *c == '_';
    let (mut tokens, mut chars) = (Vec::new(), code.chars().peekable());
    while let Some(first) = chars.next() {
        let mut text = String::new();
        if matches!(first, '"' | '\'') {
            while let Some(c) = chars.next().filter(|c| *c != first) {
                text.extend(if c == '\\' { chars.next() } else { Some(c) });
            }
            tokens.push(Token::Quoted(text));
        } else if is_letter(&first) {
            text.push(first);
            text.extend(std::iter::from_fn(|| chars.next_if(is_letter)));
            tokens.push(Token::Word(text));
        } else if !first.is_whitespace() {
            tokens.push(Token::Sign(first));
        }
    }
    tokens
}

/// A step that an expression names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reference {
    /// As it is written.
    pub(super) step: String,
    /// In `outcome("NAME")`, and not in `steps.NAME`.
    pub(super) is_outcome: bool,
}

/// The steps that an expression names. They are waited for, so their names cannot be computed.
pub(super) fn references(code: &str) -> Result<Vec<Reference>, &'static str> {
    use Token::{Quoted, Sign, Word};
    let (tokens, mut found) = (tokens(code), Vec::new());
    for at in (0..tokens.len()).filter(|at| *at == 0 || tokens[at - 1] != Sign('.')) {
        let Word(word) = &tokens[at] else { continue };
        let step = match (word.as_str(), &tokens[at + 1..]) {
            ("steps", [Sign('.'), Word(step), ..] | [Sign('['), Quoted(step), Sign(']'), ..])
            | ("outcome", [Sign('('), Quoted(step), Sign(')'), ..]) => step.clone(),
            ("steps", _) => return Err("write the step's name out: `steps.NAME.KEY` or `steps[\"NAME\"].KEY`"),
            ("outcome", _) => return Err("write the step's name out: `outcome(\"NAME\")`"),
            _ => continue,
        };
        found.push(Reference { step, is_outcome: word == "outcome" });
    }
    Ok(found)
}

/// Why an expression has no result.
#[derive(Debug)]
pub(super) enum Failure {
    /// It uses a value that does not exist.
    Undefined,
    /// The rest of a sentence about the expression.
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

/// `code` is [translated](super::operators::translate).
pub(super) fn evaluate(environment: &Environment<'_>, code: &str, context: Value) -> Result<Value, Failure> {
    let value = environment.compile_expression_owned(code.to_owned()).and_then(|expression| expression.eval(context));
    let value = value.map_err(|bad| match (bad.kind(), bad.detail()) {
        (ErrorKind::UndefinedError, _) => Failure::Undefined,
        (_, Some(detail)) => Failure::Other(format!("fails: {detail}")),
        (kind, None) => Failure::Other(format!("fails: {kind}")),
    })?;
    if value.is_undefined() { Err(Failure::Undefined) } else { Ok(value) }
}

/// A result as a text.
pub(super) fn text_of(value: &Value) -> Result<String, Failure> {
    match value.kind() {
        ValueKind::Bool => Ok(value.is_true().to_string()),
        ValueKind::String | ValueKind::Number => Ok(value.to_string()),
        kind => Err(Failure::Other(format!("is a {kind}, not a text"))),
    }
}

/// A result as a condition. Values are texts, so `true` and `false` count in that form too; any other text is more
/// likely a forgotten comparison.
pub(super) fn truth_of(value: &Value) -> Result<bool, Failure> {
    match (value.kind(), value.as_str()) {
        (ValueKind::Bool, _) => Ok(value.is_true()),
        (_, Some(word)) if word.eq_ignore_ascii_case("true") => Ok(true),
        (_, Some(word)) if word.eq_ignore_ascii_case("false") => Ok(false),
        _ => Err(Failure::Other(format!("is {}, not true or false; compare it with `==`", shown(value)))),
    }
}

/// A result as the values of a matrix: a list, or a text that is one in JSON.
pub(super) fn list_of(value: &Value) -> Result<Vec<String>, Failure> {
    let no_list = || Failure::Other(format!("is {}, not a list such as [\"a\", \"b\"]", shown(value)));
    if let Some(text) = value.as_str() {
        // Raw, so that 3.10 keeps its zero.
        let items: Vec<&serde_json::value::RawValue> = serde_json::from_str(text).map_err(|_| no_list())?;
        let item = |item: &serde_json::value::RawValue| match item.get().chars().next() {
            Some('"') => serde_json::from_str(item.get()).map_err(|_| no_list()),
            Some('[' | '{' | 'n') => Err(Failure::Other("has an entry that is no text, number or boolean".to_owned())),
            _ => Ok(item.get().to_owned()),
        };
        return items.into_iter().map(item).collect();
    }
    let items = value.try_iter().ok().filter(|_| matches!(value.kind(), ValueKind::Seq | ValueKind::Iterable));
    items.ok_or_else(no_list)?.map(|item| text_of(&item)).collect()
}

/// The beginning of a result, for a message.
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
    fn a_list_is_json_whose_numbers_stay_as_they_are_written() {
        assert_eq!(list_of(&r#"["a b", 3.10, true]"#.into()).unwrap(), ["a b", "3.10", "true"]);
        assert!(list_of(&" [] ".into()).unwrap().is_empty());
        for wrong in ["a,b", "", "{}", "[[1]]", "[null]"] {
            assert!(list_of(&wrong.into()).is_err(), "{wrong}");
        }
    }
}
