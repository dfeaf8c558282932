//! Rewrites an expression, inserting a filter wherever an operator would misinterpret a string.

use minijinja::machinery::ast::{BinOp, BinOpKind, CallArg, CompareOpKind, Expr, UnaryOpKind};

use super::{LISTED, OR_FALSE, TRUTH, UNLESS_FALSE, UNLESS_OFF};

/// What a part of an expression is used for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Use {
    Value,
    /// Only the truth value of the subexpression matters.
    Condition,
    /// The subexpression is the left side of `or "some text"`. There, the fallback text is used only if the left side
    /// is an empty string.
    BeforeFallback,
}

pub(super) fn rewrite(expression: &Expr<'_>, is_condition: bool) -> String {
    Writer { has_filters: true }.write(expression, if is_condition { Use::Condition } else { Use::Value })
}

/// Formats an expression for an error message, without the inserted filters.
pub(super) fn shown(expression: &Expr<'_>) -> String {
    Writer { has_filters: false }.write(expression, Use::Value)
}

#[derive(Clone, Copy)]
struct Writer {
    has_filters: bool,
}

impl Writer {
    fn write(self, expression: &Expr<'_>, used: Use) -> String {
        match expression {
            Expr::Var(variable) => variable.id.to_owned(),
            Expr::Const(constant) => match constant.value.as_str() {
                Some(text) => serde_json::Value::from(text).to_string(),
                None => constant.value.to_string().to_lowercase(),
            },
            Expr::GetAttr(get) => format!("{}.{}", self.primary(&get.expr), get.name),
            Expr::GetItem(get) => format!("{}[{}]", self.primary(&get.expr), self.value(&get.subscript_expr)),
            Expr::Slice(slice) => {
                let bounds = [&slice.start, &slice.stop, &slice.step];
                let bounds = bounds.map(|bound| bound.as_ref().map_or_default(|it| self.value(it)));
                format!("{}[{}]", self.primary(&slice.expr), bounds.join(":"))
            }
            Expr::Call(call) => format!("{}({})", self.primary(&call.expr), self.arguments(&call.args)),
            Expr::UnaryOp(unary) => match unary.op {
                UnaryOpKind::Not => format!("not {}", self.filtered(&unary.expr, Use::Condition, TRUTH)),
                UnaryOpKind::Neg => format!("-{}", self.primary(&unary.expr)),
            },
            Expr::BinOp(both) => self.binary(both, used),
            Expr::Compare(chain) => chain.ops.iter().fold(self.operand(&chain.expr, Use::Value), |text, next| {
                format!("{text} {} {}", comparison(next.op), self.operand(&next.expr, Use::Value))
            }),
            Expr::IfExpr(choice) => {
                let test = self.filtered(&choice.test_expr, Use::Condition, TRUTH);
                let otherwise = choice.false_expr.as_ref().map(|it| format!(" else {}", self.write(it, used)));
                format!("{} if {test}{}", self.operand(&choice.true_expr, used), otherwise.unwrap_or_default())
            }
            Expr::Filter(filter) => {
                let input = filter.expr.as_ref().map(|input| match filter.name {
                    "length" | "count" | "first" | "last" => self.filtered(input, Use::Value, LISTED),
                    _ => self.operand(input, Use::Value),
                });
                let arguments =
                    if filter.args.is_empty() { String::new() } else { format!("({})", self.arguments(&filter.args)) };
                format!("{} | {}{arguments}", input.unwrap_or_default(), filter.name)
            }
            Expr::Test(test) => {
                format!("{} is {}({})", self.operand(&test.expr, Use::Value), test.name, self.arguments(&test.args))
            }
            Expr::List(list) => format!("[{}]", self.values(&list.items).join(", ")),
            Expr::Tuple(tuple) => {
                format!("({})", self.values(&tuple.items).into_iter().map(|it| it + ",").collect::<String>())
            }
            Expr::Map(map) => {
                let pairs = self.values(&map.keys).into_iter().zip(self.values(&map.values));
                format!("{{{}}}", pairs.map(|(key, value)| format!("{key}: {value}")).collect::<Vec<_>>().join(", "))
            }
        }
    }

    fn binary(self, BinOp { op, left, right }: &BinOp<'_>, used: Use) -> String {
        let is_fallback = used == Use::BeforeFallback || is_text(right);
        let (left, right) = match op {
            BinOpKind::ScOr if is_fallback => (self.chained(left, *op, Use::BeforeFallback), self.operand(right, used)),
            BinOpKind::ScAnd | BinOpKind::ScOr => {
                let filter = match (used, op) {
                    (Use::Condition, _) => TRUTH,
                    (_, BinOpKind::ScAnd) => UNLESS_OFF,
                    // Do not treat the string `0` as false here, because `a or b` may choose between two numbers and 0
                    // is a valid choice.
                    _ => UNLESS_FALSE,
                };
                (self.filtered(left, used, filter), self.operand(right, used))
            }
            BinOpKind::In => (self.operand(left, Use::Value), self.filtered(right, Use::Value, LISTED)),
            BinOpKind::Concat | BinOpKind::Add => {
                (self.chained(left, *op, Use::Value), self.operand(right, Use::Value))
            }
            _ => (self.operand(left, Use::Value), self.operand(right, Use::Value)),
        };
        let both = format!("{left} {} {right}", symbol(*op));
        let may_be_off = self.has_filters && used == Use::Value && matches!(op, BinOpKind::ScAnd);
        if may_be_off { format!("({both}) | {OR_FALSE}") } else { both }
    }

    /// Writes the left side of a chain such as `a ~ b ~ c` without parentheses, because the parser limits their depth.
    fn chained(self, left: &Expr<'_>, operator: BinOpKind, used: Use) -> String {
        let goes_on = matches!(left, Expr::BinOp(inner) if symbol(inner.op) == symbol(operator));
        if goes_on { self.write(left, used) } else { self.operand(left, used) }
    }

    fn filtered(self, expression: &Expr<'_>, used: Use, filter: &str) -> String {
        let operand = self.operand(expression, used);
        let stays_text = filter == LISTED && matches!(expression, Expr::Filter(last) if last.name == "string");
        if self.has_filters && !stays_text { format!("{operand} | {filter}") } else { operand }
    }

    /// Writes an expression so that it can appear next to any operator, or before a filter.
    fn operand(self, expression: &Expr<'_>, used: Use) -> String {
        match expression {
            Expr::UnaryOp(_) | Expr::BinOp(_) | Expr::Compare(_) | Expr::IfExpr(_) | Expr::Test(_) => {
                format!("({})", self.write(expression, used))
            }
            _ => self.write(expression, used),
        }
    }

    /// Writes an expression so that it can appear before `.`, `[` and `(`.
    fn primary(self, expression: &Expr<'_>) -> String {
        let operand = self.operand(expression, Use::Value);
        if matches!(expression, Expr::Filter(_) | Expr::Const(_)) { format!("({operand})") } else { operand }
    }

    fn value(self, expression: &Expr<'_>) -> String {
        self.write(expression, Use::Value)
    }

    fn values(self, expressions: &[Expr<'_>]) -> Vec<String> {
        expressions.iter().map(|expression| self.value(expression)).collect()
    }

    fn arguments(self, arguments: &[CallArg<'_>]) -> String {
        let written = arguments.iter().map(|argument| match argument {
            CallArg::Pos(value) => self.value(value),
            CallArg::Kwarg(name, value) => format!("{name}={}", self.value(value)),
            CallArg::PosSplat(values) => format!("*{}", self.value(values)),
            CallArg::KwargSplat(values) => format!("**{}", self.value(values)),
        });
        written.collect::<Vec<_>>().join(", ")
    }
}

/// Whether the expression's syntax alone shows that it is a string.
fn is_text(expression: &Expr<'_>) -> bool {
    match expression {
        Expr::Const(constant) => constant.value.as_str().is_some(),
        Expr::BinOp(both) => matches!(both.op, BinOpKind::Concat),
        _ => false,
    }
}

fn symbol(operator: BinOpKind) -> &'static str {
    match operator {
        BinOpKind::Eq => "==",
        BinOpKind::Ne => "!=",
        BinOpKind::Lt => "<",
        BinOpKind::Lte => "<=",
        BinOpKind::Gt => ">",
        BinOpKind::Gte => ">=",
        BinOpKind::ScAnd => "and",
        BinOpKind::ScOr => "or",
        BinOpKind::Add => "+",
        BinOpKind::Sub => "-",
        BinOpKind::Mul => "*",
        BinOpKind::Div => "/",
        BinOpKind::FloorDiv => "//",
        BinOpKind::Rem => "%",
        BinOpKind::Pow => "**",
        BinOpKind::Concat => "~",
        BinOpKind::In => "in",
    }
}

fn comparison(operator: CompareOpKind) -> &'static str {
    match operator {
        CompareOpKind::Eq => "==",
        CompareOpKind::Ne => "!=",
        CompareOpKind::Lt => "<",
        CompareOpKind::Lte => "<=",
        CompareOpKind::Gt => ">",
        CompareOpKind::Gte => ">=",
        CompareOpKind::In => "in",
        CompareOpKind::NotIn => "not in",
    }
}
