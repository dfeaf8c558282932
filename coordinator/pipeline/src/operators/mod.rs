//! What operators mean for texts. Values, matrix values and what git says are texts, and to Jinja `"false"` is true and
//! `"10" < "9"`. So an expression is [checked](kinds) and [rewritten](rewrite) before it is evaluated:
//!
//! * `and`, `or`, `not` and `if` take `false`, `no`, `off`, `0` and `[]` for false;
//! * `in`, `length`, `first` and `last` take a list in JSON for that list;
//! * what could mean a number or a text is refused.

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
/// Makes a text again of what [`UNLESS_OFF`] left.
const OR_FALSE: &str = "_or_false";

/// The name of the filter [`listed`], which alone takes time.
pub(super) const LISTED: &str = "_listed";

/// Why an expression could give another result than its reader expects.
#[derive(Debug)]
pub(super) struct Refusal {
    pub(super) message: String,
    pub(super) hint: &'static str,
}

/// The code to evaluate in place of `code`. `context` has the parameters, which alone are not all texts.
pub(super) fn translate(code: &str, context: &Value, is_condition: bool) -> Result<String, Refusal> {
    // Its evaluation says what is wrong with it.
    let Ok(expression) = parse_expr(code) else { return Ok(code.to_owned()) };
    kinds::check(&expression, context)?;
    Ok(rewrite::rewrite(&expression, is_condition))
}

/// Whether a value counts as true beside an operator.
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

/// A text that is a list in JSON, as that list.
pub(super) fn listed(value: Value) -> Value {
    let is_list = value.as_str().is_some_and(|text| text.trim_start().starts_with('['));
    is_list.then(|| list_of(&value).ok()).flatten().map_or(value, Value::from)
}
