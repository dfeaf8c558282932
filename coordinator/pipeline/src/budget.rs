//! Limits the work of evaluating one step's expressions in a [`Scope`](super::Scope), because that work runs on the
//! coordinator's single writer task, which makes all decisions. A unit of work is roughly a nanosecond. No clock is
//! read, because a replay must give the same result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use minijinja::value::{Rest, ValueKind, ValueOrKwargs};
use minijinja::{Error, ErrorKind, State, Value};

use super::row_value::RowValue;
use super::tokens::Token::{Quoted, Sign, Word};
use super::tokens::{Token, tokens};

const UNITS_MAX: usize = 1_000_000_000;
const PER_EXPRESSION: usize = 2000;
const PER_CODE_BYTE: usize = 80;
/// The cost of each byte that an expression reads. It is charged again for each operator that may copy the byte.
const PER_COPIED_BYTE: usize = 4;
const PER_FILTERED_BYTE: usize = 16;
/// The cost of comparing one matrix key, or of copying one variable or one part of a string.
pub(super) const PER_ITEM: usize = 40;
/// The bytes that are counted for each entry of a list or a mapping, in addition to the entry's text.
const ENTRY_BYTES: usize = 4;

/// The work done so far. Atomic only because filters must be `Sync`.
#[derive(Debug, Default)]
pub(super) struct Budget {
    spent: AtomicUsize,
    /// What a byte costs in the current expression.
    per_byte: AtomicUsize,
}

impl Budget {
    pub(super) fn spend(&self, units: usize) -> Result<(), String> {
        let spent = self.spent.load(Relaxed).saturating_add(units);
        self.spent.store(spent, Relaxed);
        if spent > UNITS_MAX {
            return Err(
                "its expressions are too much work for the coordinator; use fewer instances, fewer expressions \
                        or shorter values, or compute this in a step"
                    .to_owned(),
            );
        }
        Ok(())
    }

    pub(super) fn is_used_up(&self) -> bool {
        self.spent.load(Relaxed) > UNITS_MAX
    }

    /// Charges the budget for an expression and for the values that it names, before the expression is evaluated.
    pub(super) fn begin(&self, code: &str, context: &BTreeMap<&str, Value>) -> Result<(), String> {
        self.spend(PER_EXPRESSION + PER_CODE_BYTE * code.len())?;
        let tokens = tokens(code);
        let copies = |token: &&Token| {
            matches!(token, Sign('~' | '+' | ':' | '[' | '=' | '<' | '>'))
                || matches!(token, Word(word) if word == "in")
        };
        let per_byte = PER_COPIED_BYTE * (1 + tokens.iter().filter(copies).count());
        self.per_byte.store(per_byte, Relaxed);
        for (at, token) in tokens.iter().enumerate() {
            let Word(word) = token else { continue };
            let Some(root) = context.get(word.as_str()) else { continue };
            // If the code contains a backslash, charge for the whole value rather than only the accessed key. The
            // tokenizer does not decode escapes, so it cannot tell which key is meant.
            let path = if code.contains('\\') { &[] } else { &tokens[at + 1..] };
            self.spend(bytes(&follow(root.clone(), path)).saturating_mul(per_byte))?;
        }
        Ok(())
    }

    /// Wraps a filter so that its arguments and its result are charged to the budget.
    pub(super) fn metered(
        self: &Arc<Self>,
        name: &str,
        filter: Value,
    ) -> impl Fn(&mut State<'_, '_>, Rest<ValueOrKwargs>) -> Result<Value, Error> + use<> {
        // `trim` is charged for the product of two lengths, because it compares each character of its input with each
        // character of its argument.
        let budget = Arc::clone(self);
        let is_product = name == "trim";
        move |state, arguments| {
            let arguments = arguments.into_values();
            let spend = |units| budget.spend(units).map_err(|why| Error::new(ErrorKind::InvalidOperation, why));
            spend(arguments.iter().map(bytes).sum::<usize>().saturating_mul(PER_FILTERED_BYTE))?;
            if is_product {
                spend(arguments.iter().map(bytes).fold(1, usize::saturating_mul))?;
            }
            let result = filter.call(state, &arguments)?;
            spend(bytes(&result).saturating_mul(PER_FILTERED_BYTE + budget.per_byte.load(Relaxed)))?;
            Ok(result)
        }
    }
}

/// Follows the `.key` and `["key"]` accesses at the start of `path`, and returns that part of the mapping.
fn follow(mut value: Value, mut path: &[Token]) -> Value {
    while let [Sign('.'), Word(key), rest @ ..] | [Sign('['), Quoted(key), Sign(']'), rest @ ..] = path
        && value.kind() == ValueKind::Map
    {
        value = value.get_attr(key).unwrap_or(Value::UNDEFINED);
        path = rest;
    }
    value
}

fn bytes(value: &Value) -> usize {
    if let Some(text) = value.as_str().or_else(|| RowValue::json_of(value)) {
        return text.len();
    }
    let is_map = value.kind() == ValueKind::Map;
    let of_entry = |item: Value| {
        ENTRY_BYTES + bytes(&item) + if is_map { value.get_item(&item).map_or(0, |it| bytes(&it)) } else { 0 }
    };
    value.try_iter().map_or(0, |items| items.map(of_entry).sum())
}
