//! Renders `${{ matrix.cc }}` in a text. Between the braces is a Jinja expression. The rest of the text stays as it is:
//! `$VAR`, `${VAR}`, `${#VAR}`, `{{ … }}` and `{% … %}` belong to the shell or to other tools. So we look for the
//! braces ourselves and only evaluate expressions: rendering the whole text with the template engine would remove
//! comments (`{#`), blocks and the last newline.
//!
//! An expression that depends on steps or on a row is not rendered, but checked and [deferred](crate::deferred).

use std::cell::OnceCell;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use longshore_protocol::BlobHash;
use minijinja::value::{Rest, Serde, ValueKind};
use minijinja::{Environment, ErrorKind, UndefinedBehavior, Value};
use parking_lot::Mutex;
use serde_json::Value as Json;

use super::cases::Cases;
use super::deferrable::check_deferred;
use crate::deferred::{Known, Part, Template};
use crate::diagnostic::nearest;
use crate::expression::{self, CLOSE, Failure, OPEN, Piece};
use crate::matrix::Values;
use crate::operators::{self, Refusal};
use crate::row_value::{ROW, uses_row};
use crate::submission::{Checkout, Git, Submission};
use crate::tokens::{Token, tokens};

const NO_DIRECTORY: &str = "the pipeline has no directory";

type Group = BTreeMap<String, Json>;

/// An error in a text, and the part of the text that has it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TemplateError {
    pub(super) message: String,
    pub(super) part: String,
    pub(super) hint: Option<String>,
}

/// The matrix values that are available to a template while it is rendered for one step instance.
#[derive(Clone, Copy)]
pub(super) struct Matrix<'a> {
    pub(super) values: &'a Values,
    pub(super) cases: &'a Cases,
    /// The matrix keys whose values are not known yet.
    pub(super) computed: &'a [String],
}

impl<'a> Matrix<'a> {
    /// The matrix values that are known at submission. Values from named cases are listed first, so that values from
    /// `include` can override them.
    fn known(self) -> impl Iterator<Item = (&'a String, &'a String)> {
        self.cases.of(self.values).chain(self.values)
    }

    fn names(self) -> impl Iterator<Item = &'a String> {
        self.known().map(|(name, _)| name).chain(self.computed)
    }
}

/// Evaluates expressions. Creating it costs more than using it, so all texts share one.
pub(super) struct Templates {
    environment: Environment<'static>,
    parameters: Group,
    run: Group,
    event: Group,
    checkout: Option<Arc<dyn Checkout>>,
    git: OnceCell<Result<Group, String>>,
}

impl Templates {
    pub(super) fn new(submission: &Submission, name: &str, parameters: Group) -> Self {
        let mut environment = Environment::new();
        environment.set_undefined_behavior(UndefinedBehavior::Strict);
        for (name, filter) in operators::FILTERS {
            environment.add_filter(name, filter);
        }
        environment.add_filter(operators::LISTED, operators::listed);
        environment.add_filter("bool", |value: &Value| operators::is_true(value));
        let checkout = submission.checkout.clone();
        let hashes = Mutex::default();
        environment.add_function("hash", move |patterns: Rest<String>| {
            hash(checkout.as_deref(), &hashes, &patterns)
                .map_err(|reason| minijinja::Error::new(ErrorKind::InvalidOperation, reason))
        });
        let id = submission.run.map_or_else(|| uuid::Uuid::nil().to_string(), |run| run.to_string());
        let run = group([("id", id), ("name", submission.name.as_deref().unwrap_or(name).to_owned())]);
        let event = submission.event.values();
        let checkout = submission.checkout.clone();
        Self { environment, parameters, run, event, checkout, git: OnceCell::new() }
    }

    /// Replaces every `${{ … }}` that can be evaluated now. The values that the deferred expressions need are added to
    /// `known`.
    pub(super) fn render(&self, text: &str, matrix: Matrix<'_>, known: &mut Known) -> Result<Template, TemplateError> {
        let mut parts = Vec::new();
        for piece in expression::pieces(text) {
            let text = match piece {
                Piece::Text(text) => text.to_owned(),
                Piece::Unclosed(line) => {
                    let hint = Some("to get the three characters themselves, write `${{ \"${{\" }}`".to_owned());
                    let message = format!("`{OPEN}` is never closed with `{CLOSE}`");
                    return Err(TemplateError { message, part: line.to_owned(), hint });
                }
                Piece::Expression { code, whole } => {
                    let code = &self.spelled(code, matrix);
                    let text = self.evaluate(code, whole, matrix, known, false, text_in(code))?;
                    let Some(text) = text else {
                        parts.push(Part::Expression(code.to_owned()));
                        continue;
                    };
                    text
                }
            };
            match parts.last_mut() {
                Some(Part::Text(last)) => last.push_str(&text),
                _ => parts.push(Part::Text(text)),
            }
        }
        Ok(Template(parts))
    }

    /// Rewrites names with a dash, such as `matrix.python-version`, to use brackets. Expressions are evaluated and
    /// stored in this form.
    pub(super) fn spelled(&self, code: &str, matrix: Matrix<'_>) -> String {
        expression::with_dashed_names(code, |group, name| match group {
            "matrix" => matrix.names().any(|it| it == name),
            _ => self.parameters.contains_key(name),
        })
    }

    /// Evaluates an expression. If the expression must be deferred, returns `None` and adds the values that it needs to
    /// `known`.
    pub(super) fn evaluate<T>(
        &self,
        code: &str,
        whole: &str,
        matrix: Matrix<'_>,
        known: &mut Known,
        is_condition: bool,
        convert: fn(&Value) -> Result<T, Failure>,
    ) -> Result<Option<T>, TemplateError> {
        let error = |(message, hint)| TemplateError { message, part: whole.to_owned(), hint };
        let invalid = |bad: minijinja::Error| {
            let detail = bad.detail().map_or_default(|detail| format!(": {detail}"));
            error((format!("`{whole}` is not a valid expression{detail}"), hint_for_operators(code)))
        };
        let expression = self.environment.compile_expression(code).map_err(invalid)?;
        // Check the syntax with parentheses around the expression. minijinja treats an unknown character as the end of
        // the expression, so `a && b` would evaluate as `a`. Inside parentheses, such a character is a syntax error.
        if self.environment.compile_expression_owned(format!("({code})")).is_err() {
            return Err(invalid(minijinja::Error::new(ErrorKind::SyntaxError, "unexpected character")));
        }
        // Sort the names, so that the same file always produces the same errors.
        let mut names: Vec<_> = expression.undeclared_variables(true).into_iter().collect();
        names.sort();
        // `names` omits variables that are sliced, as in `row.commit[:7]`, so look for `row` separately.
        let mut used = Known::new();
        let mut is_deferred = uses_row(code);
        for name in &names {
            is_deferred |= match self.look_up(name, matrix, &mut used) {
                // Allow an unknown matrix key if the expression handles undefined values, because `include` can add a
                // key to only some of the instances.
                Err(_) if name.starts_with("matrix.") && allows_undefined(code) => {
                    used.entry("matrix".to_owned()).or_default();
                    false
                }
                Err((message, _)) if code.contains("steps") && code.contains(&format!("-{name}")) => {
                    let hint = "a name with `-` needs brackets: `steps[\"my-step\"][\"my-key\"]`";
                    return Err(error((message, Some(hint.to_owned()))));
                }
                Err((message, _)) if uses_row(code) && code.contains(&format!("-{name}")) => {
                    return Err(error((
                        message,
                        Some("a name with `-` needs brackets: `row[\"task-id\"]`".to_owned()),
                    )));
                }
                found => found.map_err(error)?,
            };
        }
        if is_deferred {
            check_deferred(code, &names).map_err(error)?;
        }
        let context = Value::from(Serde(&used));
        let translated = operators::translate(code, &context, is_condition)
            .map_err(|Refusal { message, hint }| error((message, Some(hint.to_owned()))))?;
        if !is_deferred {
            let value = expression::evaluate(&self.environment, &translated, context);
            return value.and_then(|value| convert(&value)).map(Some).map_err(|bad| error((bad.sentence(whole), None)));
        }
        for (group, values) in used {
            known.entry(group).or_default().extend(values);
        }
        Ok(None)
    }

    /// Looks up a template variable and adds its value to `used`. Returns `true` if the value will be known only during
    /// the run. The error holds a message and an optional hint.
    fn look_up(&self, name: &str, matrix: Matrix<'_>, used: &mut Known) -> Result<bool, (String, Option<String>)> {
        let mut path = name.split('.');
        let root = path.next().unwrap_or_default();
        let key = path.next();
        let of_matrix = || matrix.known().map(|(key, value)| (key.clone(), Json::from(&**value))).collect();
        let values: &Group = match root {
            "hash" => return Ok(false),
            "steps" | "outcome" | ROW => return Ok(true),
            "matrix" if key.map_or(!matrix.computed.is_empty(), |key| matrix.computed.iter().any(|it| it == key)) => {
                return Ok(true);
            }
            "matrix" => &of_matrix(),
            "parameters" => &self.parameters,
            "run" => &self.run,
            "event" => &self.event,
            "git" => self.git().map_err(|reason| (format!("`{name}` is not known: {reason}"), None))?,
            "secrets" => {
                let hint = "name it under `secrets`: the command then has it as a variable";
                return Err(("templates cannot use secrets".to_owned(), Some(hint.to_owned())));
            }
            _ => return Err(self.unknown(name, matrix)),
        };
        if key.is_some_and(|key| !values.contains_key(key)) {
            return Err(self.unknown(name, matrix));
        }
        let wanted = values.iter().filter(|(other, _)| key.is_none_or(|key| key == *other));
        used.entry(root.to_owned()).or_default().extend(wanted.map(|(key, value)| (key.clone(), value.clone())));
        Ok(false)
    }

    fn git(&self) -> Result<&Group, &String> {
        let read = || {
            let Git { commit, branch, tag } = self.checkout.as_ref().ok_or(NO_DIRECTORY)?.git()?;
            Ok(group([("commit", commit), ("branch", branch), ("tag", tag)]))
        };
        self.git.get_or_init(read).as_ref()
    }

    fn unknown(&self, name: &str, matrix: Matrix<'_>) -> (String, Option<String>) {
        let of_matrix = matrix.names().map(|key| format!("matrix.{key}"));
        let mut known: Vec<_> =
            of_matrix.chain(self.parameters.keys().map(|key| format!("parameters.{key}"))).collect();
        known.extend(["run.id", "run.name", "git.commit", "git.branch", "git.tag"].map(str::to_owned));
        if name.starts_with("event") {
            known = self.event.keys().map(|key| format!("event.{key}")).collect();
        }
        if let Some(case) = name.strip_prefix("matrix.").and_then(|name| matrix.values.get(matrix.cases.owner(name)?)) {
            return (
                format!("the case `{case}` has no `{name}`"),
                Some(r#"add it, or write `| default("")`"#.to_owned()),
            );
        }
        let hint = match nearest(name, known.iter().map(String::as_str)) {
            Some(near) => format!("did you mean `{near}`?"),
            None if name.starts_with("matrix") && !known[0].starts_with("matrix") => {
                "the step has no matrix".to_owned()
            }
            None => format!("known names: {}, steps.NAME.KEY", known.join(", ")),
        };
        (format!("unknown name `{name}`"), Some(hint))
    }
}

fn group<const N: usize>(values: [(&str, String); N]) -> Group {
    values.into_iter().map(|(key, value)| (key.to_owned(), Json::from(value))).collect()
}

/// Chooses how an expression's result is formatted. Expressions that 0.1.0 could evaluate keep that version's spelling
/// of booleans.
fn text_in(code: &str) -> fn(&Value) -> Result<String, Failure> {
    let tokens = tokens(code);
    let is_new_root = |at: usize| {
        matches!(&tokens[at], Token::Word(word) if matches!(word.as_str(), "parameters" | "run" | "git" | "event" | "hash"))
            && (at == 0 || tokens[at - 1] != Token::Sign('.'))
    };
    if (0..tokens.len()).any(is_new_root) {
        return expression::text_of;
    }
    |value| if value.kind() == ValueKind::Bool { Ok(value.to_string()) } else { expression::text_of(value) }
}

fn hint_for_operators(code: &str) -> Option<String> {
    let is_from_c = code.contains("&&") || code.contains("||") || code.replace("!=", "").contains('!');
    is_from_c.then(|| "write `and`, `or` and `not` instead of `&&`, `||` and `!`".to_owned())
}

fn allows_undefined(code: &str) -> bool {
    tokens(code).iter().any(|token| matches!(token, Token::Word(word) if word == "default" || word == "defined"))
}

/// Implements `hash("Cargo.lock", …)`. Each pattern is read once, however many instances use it.
fn hash(
    checkout: Option<&dyn Checkout>,
    known: &Mutex<HashMap<String, BlobHash>>,
    patterns: &[String],
) -> Result<String, String> {
    let checkout = checkout.ok_or(NO_DIRECTORY)?;
    let mut all = String::new();
    let mut known = known.lock();
    for pattern in patterns {
        if !known.contains_key(pattern) {
            known.insert(pattern.clone(), checkout.hash(pattern).map_err(|reason| format!("{pattern}: {reason}"))?);
        }
        all.push_str(known[pattern].as_str());
    }
    if patterns.is_empty() {
        return Err("it needs the pattern of some files".to_owned());
    }
    Ok(BlobHash::of(all.as_bytes()).as_str()[..32].to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(text: &str) -> Result<String, TemplateError> {
        let matrix = [("cc", "gcc"), ("py", "3.10"), ("jobs", "4")];
        let matrix = matrix.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let matrix = Matrix { values: &matrix.into_iter().collect(), cases: &Cases::default(), computed: &[] };
        let templates = Templates::new(&Submission::default(), "p", Group::new());
        templates.render(text, matrix, &mut Known::new()).map(|rendered| rendered.to_string())
    }

    #[test]
    fn expressions_are_evaluated() {
        assert_eq!(render("CC=${{ matrix.cc }} ${{matrix.py}}\n").unwrap(), "CC=gcc 3.10\n");
        assert_eq!(render("${{ matrix.cc | upper }}").unwrap(), "GCC");
        assert_eq!(render("${{ matrix['cc'] ~ '-' ~ matrix.py }}").unwrap(), "gcc-3.10");
        assert_eq!(render("${{ matrix.jobs | int * 2 }}").unwrap(), "8");
        assert_eq!(render("${{ 'x' if matrix.cc == 'gcc' else 'y' }}").unwrap(), "x");
        assert_eq!(render("${{ \"${{ }}\" }}").unwrap(), "${{ }}");
    }

    #[test]
    fn the_syntax_of_other_tools_stays_as_it_is() {
        let text = "$A ${A} ${#A} ${A%%x} {{ b }} {% if c %} {# d #} }} {{{ '\" \n\n";
        assert_eq!(render(text).unwrap(), text);
    }

    #[test]
    fn unknown_names_are_rejected_with_a_suggestion() {
        let error = render("a ${{ matrix.cx }} b").unwrap_err();
        assert_eq!(error.part, "${{ matrix.cx }}");
        assert_eq!(error.message, "unknown name `matrix.cx`");
        assert_eq!(error.hint.as_deref(), Some("did you mean `matrix.cc`?"));
        assert!(render("${{ env.HOME }}").unwrap_err().hint.unwrap().contains("matrix.py"));
        for bad in [
            "${{ range(3) }}",
            "${{ matrix['nope'] }}",
            "${{ matrix }}",
            "${{ }}",
            "${{ a b }}",
            "${{ 1 ? 2 : 3 }}",
            "${{ x",
        ] {
            assert!(render(bad).is_err(), "{bad}");
        }
    }
}
