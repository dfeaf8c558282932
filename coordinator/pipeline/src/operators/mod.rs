//! Defines how operators treat strings. Step values, matrix values and Git values are all strings, and in Jinja
//! `"false"` is true and `"10" < "9"`. So an expression is [checked](kinds) and [rewritten](rewrite) before it is
//! evaluated:
//!
//! * `and`, `or`, `not` and `if` treat `false`, `no`, `off`, `0` and `[]` as false;
//! * `in`, `length`, `first` and `last` treat a string that holds a JSON list as a list;
//! * an operation that could be meant for either numbers or strings is rejected.

mod kinds;
mod rewrite;

use minijinja::Value;
use minijinja::machinery::parse_expr;

use super::expression::list_of;

type Filter = fn(Value) -> Value;

/// The filters that rewritten expressions use.
pub(super) const FILTERS: [(&str, Filter); 4] = [
    (TRUTH, |value| if value.is_undefined() { value } else { Value::from(is_true(&value)) }),
    (UNLESS_OFF, |value| if value.as_str().is_some_and(is_off) { Value::from(()) } else { value }),
    (UNLESS_FALSE, |value| if value.as_str().is_some_and(is_false) { Value::from(false) } else { value }),
    (OR_FALSE, |value| if value.is_none() { Value::from("false") } else { value }),
];

const TRUTH: &str = "_truth";
const UNLESS_OFF: &str = "_unless_off";
const UNLESS_FALSE: &str = "_unless_false";
/// The filter that turns the `none` from [`UNLESS_OFF`] back into the string `false`.
const OR_FALSE: &str = "_or_false";

/// The name of the filter [`listed`], which parses a JSON list. It is the only expensive filter that rewriting inserts.
pub(super) const LISTED: &str = "_listed";

/// The reason why an expression is rejected: it could give a different result from what its author expects.
#[derive(Debug)]
pub(super) struct Refusal {
    pub(super) message: String,
    pub(super) hint: &'static str,
}

/// Checks an expression, and rewrites it so that its operators treat strings as users expect. `context` holds the
/// parameters, which are the only values that can have types other than string.
pub(super) fn translate(code: &str, context: &Value, is_condition: bool) -> Result<String, Refusal> {
    // A syntax error is reported later, when the expression is evaluated.
    let Ok(expression) = parse_expr(code) else { return Ok(code.to_owned()) };
    kinds::check(&expression, context)?;
    Ok(rewrite::rewrite(&expression, is_condition))
}

/// Whether a value counts as true when it is an operand.
pub(super) fn is_true(value: &Value) -> bool {
    value.is_true() && !value.as_str().is_some_and(is_off)
}

fn is_false(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("false")
}

fn is_off(text: &str) -> bool {
    let text = text.trim();
    let is_zero = text.starts_with('0') && text.chars().all(|c| matches!(c, '0' | '.'));
    is_zero || ["false", "no", "off", "[]"].iter().any(|word| text.eq_ignore_ascii_case(word))
}

/// Parses a string that holds a JSON list. Any other value is returned unchanged.
pub(super) fn listed(value: Value) -> Value {
    let is_list = value.as_str().is_some_and(|text| text.trim_start().starts_with('['));
    is_list.then(|| list_of(&value).ok()).flatten().map_or(value, Value::from)
}
