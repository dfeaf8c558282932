//! Finds operators whose result depends on whether a string is meant as a number, and comparisons between values that
//! can never be equal.

use minijinja::Value;
use minijinja::machinery::ast::{BinOpKind, CallArg, CompareOpKind, Expr, Filter, Test, UnaryOpKind};
use minijinja::value::ValueKind;

use super::Refusal;
use super::rewrite::shown;
use crate::row_value::ROW;

const AS_NUMBER: &str = "make the text a number with `| int` or `| float`";
const QUOTE_OR_NUMBER: &str = "put the other side in quotes, or make the value a number with `| int` or `| float`";
const ORDER: &str = "compare numbers with `| int` or `| float`; for alphabetical order, add `| string`";
const ONE_KIND: &str = "put its default in quotes, as in `default(\"false\")`, or add `| int` or `| float`";
const JOIN: &str = "add numbers with `| int` or `| float`; join texts with `~`";

/// A type that a subexpression may have.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A string that may contain a number.
    Text,
    /// A string that is clearly meant as text, not as a number.
    Word,
    Number,
    Bool,
    List,
}

use Kind::{Bool, List, Number, Text, Word};

/// All types that a subexpression may have. Empty if the type is unknown.
#[derive(Clone, Default)]
struct Kinds {
    own: Vec<Kind>,
    /// The possible types of the entries, if the subexpression is a list.
    entries: Vec<Kind>,
}

impl Kinds {
    fn of(kind: Kind) -> Self {
        Self { own: vec![kind], entries: Vec::new() }
    }

    fn list(entries: Vec<Kind>) -> Self {
        Self { own: vec![List], entries }
    }

    fn of_value(value: &Value) -> Self {
        match value.kind() {
            ValueKind::String => Self::of(Text),
            ValueKind::Number => Self::of(Number),
            ValueKind::Bool => Self::of(Bool),
            _ => Self::default(),
        }
    }

    fn or(mut self, other: Self) -> Self {
        for (to, from) in [(&mut self.own, other.own), (&mut self.entries, other.entries)] {
            for kind in from {
                to.extend((!to.contains(&kind)).then_some(kind));
            }
        }
        self
    }

    fn may_be(&self, kind: Kind) -> bool {
        self.own.contains(&kind)
    }

    fn may_be_text(&self) -> bool {
        self.may_be(Text) || self.may_be(Word)
    }

    fn may_be_no_text(&self) -> bool {
        self.own.iter().any(|kind| !matches!(kind, Text | Word))
    }

    fn entry(&self) -> Self {
        let of_text = if self.may_be_text() { Self::of(Text) } else { Self::default() };
        of_text.or(Self { own: self.entries.clone(), entries: Vec::new() })
    }
}

type Checked<T = Kinds> = Result<T, Refusal>;

/// A subexpression with its possible types.
#[derive(Clone, Copy)]
struct Side<'a> {
    expression: &'a Expr<'a>,
    kinds: &'a Kinds,
}

pub(super) fn check(expression: &Expr<'_>, context: &Value) -> Checked<()> {
    Checker { context }.kinds(expression).map(drop)
}

struct Checker<'a> {
    context: &'a Value,
}

impl Checker<'_> {
    fn kinds(&self, expression: &Expr<'_>) -> Checked {
        Ok(match expression {
            Expr::Const(constant) => match constant.value.as_str() {
                Some(text) if !spells_number(text) => Kinds::of(Word),
                _ => Kinds::of_value(&constant.value),
            },
            Expr::Var(_) => Kinds::default(),
            Expr::GetAttr(get) => self.member(&get.expr, Some(get.name))?,
            Expr::GetItem(get) => {
                self.kinds(&get.subscript_expr)?;
                self.member(&get.expr, get.subscript_expr.as_const().as_ref().and_then(Value::as_str))?
            }
            Expr::Slice(slice) => {
                self.all([&slice.start, &slice.stop, &slice.step].into_iter().flatten())?;
                self.kinds(&slice.expr)?
            }
            Expr::UnaryOp(unary) => match (&unary.op, self.kinds(&unary.expr)?) {
                (UnaryOpKind::Not, _) => Kinds::of(Bool),
                (UnaryOpKind::Neg, kinds) => number(Side { expression: &unary.expr, kinds: &kinds })?,
            },
            Expr::BinOp(both) => binary(
                both.op,
                Side { expression: &both.left, kinds: &self.kinds(&both.left)? },
                Side { expression: &both.right, kinds: &self.kinds(&both.right)? },
            )?,
            Expr::Compare(chain) => {
                let mut left = (&chain.expr, self.kinds(&chain.expr)?);
                for next in &chain.ops {
                    let right = (&next.expr, self.kinds(&next.expr)?);
                    binary(
                        like(next.op),
                        Side { expression: left.0, kinds: &left.1 },
                        Side { expression: right.0, kinds: &right.1 },
                    )?;
                    left = right;
                }
                Kinds::of(Bool)
            }
            Expr::IfExpr(choice) => {
                self.kinds(&choice.test_expr)?;
                self.all(choice.false_expr.iter().chain([&choice.true_expr]))?
            }
            Expr::Filter(filter) => self.filter(filter)?,
            Expr::Test(test) => self.test(test)?,
            Expr::Call(call) => {
                self.all(call.args.iter().map(argument))?;
                let is_ours = matches!(&call.expr, Expr::Var(name) if matches!(name.id, "outcome" | "hash"));
                if is_ours { Kinds::of(Word) } else { Kinds::default() }
            }
            Expr::List(list) => Kinds::list(self.all(&list.items)?.own),
            Expr::Tuple(tuple) => Kinds::list(self.all(&tuple.items)?.own),
            Expr::Map(map) => self.all(map.keys.iter().chain(&map.values)).map(|_| Kinds::default())?,
        })
    }

    /// The union of the possible types of the expressions.
    fn all<'a>(&self, expressions: impl IntoIterator<Item = &'a Expr<'a>>) -> Checked {
        expressions.into_iter().try_fold(Kinds::default(), |all, next| Ok(all.or(self.kinds(next)?)))
    }

    fn member(&self, of: &Expr<'_>, name: Option<&str>) -> Checked {
        Ok(match (variable(of), owner(of).and_then(variable)) {
            (Some("matrix" | "git" | "run" | ROW), _) | (_, Some("steps")) => Kinds::of(Text),
            (Some("parameters"), _) => {
                let value = name.and_then(|name| self.context.get_attr("parameters").ok()?.get_attr(name).ok());
                value.map_or_default(|value| Kinds::of_value(&value))
            }
            _ => self.kinds(of)?.entry(),
        })
    }

    fn filter(&self, filter: &Filter<'_>) -> Checked {
        let input = self.all(&filter.expr)?;
        self.all(filter.args.iter().skip(1).map(argument))?;
        let first = self.all(filter.args.first().map(argument))?;
        Ok(match (filter.name, &filter.expr) {
            ("int" | "float" | "length" | "count", _) => Kinds::of(Number),
            ("abs" | "round", Some(of)) => number(Side { expression: of, kinds: &input })?,
            ("min" | "max" | "sum", Some(of)) if input.entries.contains(&Text) => {
                return Err(Refusal { message: format!("the entries of `{}` are texts", shown(of)), hint: AS_NUMBER });
            }
            ("bool", _) => Kinds::of(Bool),
            ("string", _) => Kinds::of(Word),
            ("capitalize" | "join" | "lower" | "replace" | "title" | "trim" | "upper", _) => Kinds::of(Text),
            ("lines" | "split", _) => Kinds::list(vec![Text]),
            ("first" | "last", _) => input.entry(),
            ("default" | "d", _) => input.or(first),
            _ => Kinds::default(),
        })
    }

    fn test(&self, test: &Test<'_>) -> Checked {
        let input = Side { expression: &test.expr, kinds: &self.kinds(&test.expr)? };
        let other = self.all(test.args.iter().map(argument))?;
        let other = test.args.first().map(|first| Side { expression: argument(first), kinds: &other });
        match (test.name, other) {
            ("odd" | "even" | "divisibleby" | "number" | "integer" | "int" | "float", _) => number(input).map(drop)?,
            ("true" | "false" | "boolean", _) if input.kinds.may_be_text() => {
                return Err(is_text(input.expression, "compare it with a text: `== \"true\"`"));
            }
            ("eq" | "equalto" | "ne" | "sameas", Some(other)) => comparable(input, other)?,
            ("lt" | "lessthan" | "le" | "gt" | "greaterthan" | "ge", Some(other)) => ordered(input, other)?,
            ("in", Some(list)) => comparable(input, Side { expression: list.expression, kinds: &list.kinds.entry() })?,
            _ => {}
        }
        Ok(Kinds::of(Bool))
    }
}

fn binary(operator: BinOpKind, left: Side<'_>, right: Side<'_>) -> Checked {
    use BinOpKind::{Add, Concat, Div, Eq, FloorDiv, Gt, Gte, In, Lt, Lte, Mul, Ne, Pow, Rem, ScAnd, ScOr, Sub};
    let has_word = left.kinds.own == [Word] || right.kinds.own == [Word];
    let both = || left.kinds.clone().or(right.kinds.clone());
    match operator {
        Eq | Ne => comparable(left, right).map(|()| Kinds::of(Bool)),
        Lt | Lte | Gt | Gte => ordered(left, right).map(|()| Kinds::of(Bool)),
        In => comparable(left, Side { expression: right.expression, kinds: &right.kinds.entry() })
            .map(|()| Kinds::of(Bool)),
        // In the idiom `CONDITION and "a" or "b"`, only the right side of `and` can become the result, so use its
        // types.
        ScAnd if !left.kinds.may_be_text() => Ok(right.kinds.clone()),
        ScAnd | ScOr => Ok(both()),
        Concat => Ok(Kinds::of(if has_word { Word } else { Text })),
        Add | Mul if has_word => Ok(Kinds::of(Word)),
        Add if left.kinds.may_be_text() && right.kinds.may_be_text() => Err(is_text(left.expression, JOIN)),
        Add if left.kinds.may_be(List) => Ok(both()),
        Add | Sub | Mul | Div | FloorDiv | Rem | Pow => number(left).and(number(right)),
    }
}

/// Maps a comparison to the binary operator that has the same type rules.
fn like(operator: CompareOpKind) -> BinOpKind {
    match operator {
        CompareOpKind::Eq | CompareOpKind::Ne => BinOpKind::Eq,
        CompareOpKind::Lt | CompareOpKind::Lte | CompareOpKind::Gt | CompareOpKind::Gte => BinOpKind::Lt,
        CompareOpKind::In | CompareOpKind::NotIn => BinOpKind::In,
    }
}

fn number(Side { expression, kinds }: Side<'_>) -> Checked {
    if kinds.may_be_text() { Err(is_text(expression, AS_NUMBER)) } else { Ok(Kinds::of(Number)) }
}

fn comparable(left: Side<'_>, right: Side<'_>) -> Checked<()> {
    let differ = |(text, other): &(Side<'_>, Side<'_>)| text.kinds.may_be_text() && other.kinds.may_be_no_text();
    let Some((text, other)) = [(left, right), (right, left)].into_iter().find(differ) else { return Ok(()) };
    if let Some(mixed) = [left, right].into_iter().find(|side| side.kinds.may_be_text() && side.kinds.may_be_no_text())
    {
        return Err(Refusal {
            message: format!("`{}` is only sometimes a text", shown(mixed.expression)),
            hint: ONE_KIND,
        });
    }
    let hint = if matches!(text.expression, Expr::Const(_)) { "write it without quotes" } else { QUOTE_OR_NUMBER };
    Err(Refusal {
        message: format!("`{}` is a text, and `{}` is not", shown(text.expression), shown(other.expression)),
        hint,
    })
}

fn ordered(left: Side<'_>, right: Side<'_>) -> Checked<()> {
    // Quotes would not help here, because two texts that may be numbers are refused below.
    comparable(left, right).map_err(|refusal| match refusal.hint {
        QUOTE_OR_NUMBER | ONE_KIND => Refusal { hint: AS_NUMBER, ..refusal },
        _ => refusal,
    })?;
    if left.kinds.may_be(Text) && right.kinds.may_be(Text) {
        let message = format!(
            "`{}` and `{}` are texts, and as texts 10 comes before 9",
            shown(left.expression),
            shown(right.expression)
        );
        return Err(Refusal { message, hint: ORDER });
    }
    Ok(())
}

fn is_text(expression: &Expr<'_>, hint: &'static str) -> Refusal {
    Refusal { message: format!("`{}` is a text", shown(expression)), hint }
}

/// Whether a string looks like a number or a version, such as `v3.10.1`.
fn spells_number(text: &str) -> bool {
    let digits = text.strip_prefix(['-', '+', 'v']).unwrap_or(text);
    digits.contains(|c: char| c.is_ascii_digit()) && digits.chars().all(|c| c.is_ascii_digit() || c == '.')
}

fn variable<'a>(expression: &Expr<'a>) -> Option<&'a str> {
    if let Expr::Var(variable) = expression { Some(variable.id) } else { None }
}

/// For a field access such as `a.b` or `a["b"]`, returns the expression `a`.
fn owner<'e, 'a>(expression: &'e Expr<'a>) -> Option<&'e Expr<'a>> {
    match expression {
        Expr::GetAttr(get) => Some(&get.expr),
        Expr::GetItem(get) => Some(&get.expr),
        _ => None,
    }
}

fn argument<'e, 'a>(argument: &'e CallArg<'a>) -> &'e Expr<'a> {
    let (CallArg::Pos(value) | CallArg::Kwarg(_, value) | CallArg::PosSplat(value) | CallArg::KwargSplat(value)) =
        argument;
    value
}
