//! Checks a deferred expression (one that is evaluated during the run) as soon as the file is read. A mistake that is
//! found later would waste a run, and a comparison that is never true would silently skip a step.

use crate::deferred::{check_code, subject_of};
use crate::expression;
use crate::scope::{FILTERS, OUTCOMES, TESTS};
use crate::tokens::Token::{Quoted, Sign, Word};
use crate::tokens::{Token, tokens};

/// Checks an expression that will be evaluated during the run. `names` are the expression's variables. The error has a
/// message and a hint.
pub(super) fn check_deferred(code: &str, names: &[String]) -> Result<(), (String, Option<String>)> {
    check_code(code).map_err(|message| (message, None))?;
    expression::references(code).map_err(|message| (message.to_owned(), None))?;
    let subject = subject_of(code);
    if names.iter().any(|name| name == "hash") {
        let hint = "give it a `${{ … }}` of its own".to_owned();
        return Err((format!("`hash` cannot be part of {subject}"), Some(hint)));
    }
    let tokens = tokens(code);
    let found =
        (0..tokens.len()).find_map(|at| unavailable(subject, &tokens[at..]).or_else(|| never_equal(&tokens[at..])));
    found.map_or(Ok(()), |(message, hint)| Err((message, Some(hint))))
}

/// Returns an error if `tokens` start with a filter, test or method that the coordinator does not support.
fn unavailable(subject: &str, tokens: &[Token]) -> Option<(String, String)> {
    let (what, name, known) = match tokens {
        [Sign('|'), Word(filter), ..] => ("filter", filter, &FILTERS[..]),
        [Word(is), Word(not), Word(test), ..] if is == "is" && not == "not" => ("test", test, &TESTS[..]),
        [Word(is), Word(test), ..] if is == "is" => ("test", test, &TESTS[..]),
        [Sign('.'), Word(method), Sign('('), ..] => {
            let hint = "use a filter or a test: `| split(\",\")`, `is startingwith(\"v\")`";
            return Some((format!("values have no method `{method}`"), hint.to_owned()));
        }
        _ => return None,
    };
    let message = format!("{subject} cannot use the {what} `{name}`");
    (!known.contains(&name.as_str())).then(|| (message, format!("it can use {}", known.join(", "))))
}

/// Returns an error if `tokens` start with a comparison against an outcome that does not exist.
fn never_equal(tokens: &[Token]) -> Option<(String, String)> {
    match tokens {
        [Word(outcome), Sign('('), Quoted(_), Sign(')'), Sign('=' | '!'), Sign('='), Quoted(word), ..]
            if outcome == "outcome" && !OUTCOMES.contains(&word.as_str()) =>
        {
            Some((format!("`{word}` is not an outcome"), format!("the outcomes are {}", OUTCOMES.join(", "))))
        }
        _ => None,
    }
}
