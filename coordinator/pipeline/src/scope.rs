//! Evaluates the [deferred](Deferred) parts of a step, once the steps that they refer to are settled.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use indexmap::IndexMap;
use longshore_protocol::StepName;
use longshore_protocol::features::ROW_VARIABLE;
use longshore_protocol::job::{Command, StepSpec};
use minijinja::value::Serde;
use minijinja::{Environment, ErrorKind, UndefinedBehavior, Value, filters, tests};
use parking_lot::Mutex;

use super::budget::{Budget, PER_ITEM};
use super::deferred::{Axis, ComputedMatrix, Deferred, Part, Template};
use super::expression::{self, CLOSE, Failure, Item, OPEN, Reference};
use super::limits::{self, ARGS_BYTES_MAX, MATRIX_NAMES_MAX, STEPS_MAX};
use super::matrix::{self, Values};
use super::operators::{self, Refusal};
use super::row_value::{self, ROW, RowValue};
use super::rows::RowLimits;

/// The filters that deferred expressions can use. None of them produces a result that is much larger than its input.
pub(super) const FILTERS: [&str; 13] = [
    "default", "first", "float", "int", "last", "length", "lines", "lower", "replace", "split", "string", "trim",
    "upper",
];

/// The tests that deferred expressions can use, as in `is defined`.
pub(super) const TESTS: [&str; 3] = ["defined", "startingwith", "endingwith"];

/// What `outcome("NAME")` can be.
pub(super) const OUTCOMES: [&str; 5] = ["passed", "failed", "infra", "cancelled", "skipped"];

fn environment(budget: &Arc<Budget>) -> Environment<'static> {
    let mut environment = Environment::empty();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    let mut add = |name: &'static str, filter| environment.add_filter(name, budget.metered(name, filter));
    add("default", Value::from_function(filters::default));
    add("first", Value::from_function(filters::first));
    add("float", Value::from_function(filters::float));
    add("int", Value::from_function(filters::int));
    add("last", Value::from_function(filters::last));
    add("length", Value::from_function(filters::length));
    add("lines", Value::from_function(filters::lines));
    add("lower", Value::from_function(filters::lower));
    add("replace", Value::from_function(replace));
    add("split", Value::from_function(filters::split));
    add("string", Value::from_function(filters::string));
    add("trim", Value::from_function(filters::trim));
    add("upper", Value::from_function(filters::upper));
    for (name, filter) in operators::FILTERS {
        add(name, Value::from_function(filter));
    }
    environment.add_filter(operators::LISTED, listed_once(Arc::clone(budget)));
    environment.add_test("defined", tests::is_defined);
    environment.add_test("startingwith", tests::is_startingwith);
    environment.add_test("endingwith", tests::is_endingwith);
    environment
}

/// Parses a JSON list and charges the budget for it only once, even if every instance of a matrix accesses the list.
fn listed_once(budget: Arc<Budget>) -> impl Fn(Value) -> Result<Value, minijinja::Error> {
    let last = Mutex::new((Value::from(""), Value::from("")));
    move |value| {
        let Some(text) = value.as_str().filter(|text| text.trim_start().starts_with('[')) else { return Ok(value) };
        let mut last = last.lock();
        if last.0 != value {
            let paid = budget.spend(text.len() * PER_ITEM);
            paid.map_err(|why| minijinja::Error::new(ErrorKind::InvalidOperation, why))?;
            *last = (value.clone(), operators::listed(value));
        }
        Ok(last.1.clone())
    }
}

fn replace(text: &str, from: &str, to: &str) -> Result<String, minijinja::Error> {
    if text.len().saturating_add(text.matches(from).count().saturating_mul(to.len())) > ARGS_BYTES_MAX {
        return Err(minijinja::Error::new(ErrorKind::InvalidOperation, "the result of `replace` is too long"));
    }
    Ok(text.replace(from, to))
}

/// The result of a finished step as expressions can read it. For a matrix step, this combines all instances.
#[derive(Debug)]
pub struct StepResult<'a> {
    /// `passed`, `failed`, `infra`, `cancelled` or `skipped`.
    pub outcome: &'static str,
    /// The values that the step appended to `$LONGSHORE_OUTPUT`.
    pub values: Option<&'a BTreeMap<String, String>>,
}

/// One instance of a computed matrix.
#[derive(Debug)]
pub struct Instance {
    /// The instance's name, such as `test[dir=api]`.
    pub name: StepName,
    /// The instance's matrix values.
    pub values: Values,
}

/// Everything that the expressions of one step can access. The expressions share one work budget. Error messages are
/// addressed to the step's author.
#[derive(Debug)]
pub struct Scope<'a> {
    deferred: &'a Deferred,
    results: BTreeMap<&'a str, StepResult<'a>>,
    context: BTreeMap<&'a str, Value>,
    budget: Arc<Budget>,
    /// The Jinja environment. It is created on first use, because each row has its own scope and most scopes never need
    /// an environment.
    environment: OnceCell<Environment<'static>>,
    /// A cache of translated expressions, keyed by the code and whether it is a condition. All instances of a matrix
    /// use the same expressions.
    translated: RefCell<BTreeMap<(String, bool), String>>,
    /// See [`Self::blamed`].
    blamed: RefCell<Vec<&'a StepName>>,
    /// See [`Self::blames_field`].
    blames_field: Cell<bool>,
    /// The longest result so far, with its expression. A result with a zero byte counts as longer than any other.
    heaviest: RefCell<Option<(usize, String)>>,
    /// Whether an expression has had no result.
    has_failed: Cell<bool>,
}

impl<'a> Scope<'a> {
    /// Creates the scope for a step's expressions. `result_of` is called for each entry of [`Deferred::steps`].
    pub fn new(deferred: &'a Deferred, result_of: impl Fn(&[StepName]) -> StepResult<'a>) -> Self {
        let results: BTreeMap<_, _> = deferred.steps.iter().map(|(name, steps)| (&**name, result_of(steps))).collect();
        let mut context: BTreeMap<_, _> =
            deferred.known.iter().map(|(group, values)| (&**group, Value::from(Serde(values)))).collect();
        let values_of = |result: &StepResult<'_>| texts(result.values.into_iter().flatten());
        context.insert("steps", Value::from_pairs(results.iter().map(|(name, result)| (*name, values_of(result)))));
        let outcomes: BTreeMap<_, _> = results.iter().map(|(name, it)| ((*name).to_owned(), it.outcome)).collect();
        let outcome = move |name: &str| outcomes.get(name).map_or(Value::UNDEFINED, |word| Value::from(*word));
        context.insert("outcome", Value::from_function(outcome));
        let budget = Arc::default();
        let environment = OnceCell::new();
        Self {
            deferred,
            results,
            context,
            budget,
            environment,
            translated: RefCell::default(),
            blamed: RefCell::default(),
            blames_field: Cell::new(false),
            heaviest: RefCell::default(),
            has_failed: Cell::new(false),
        }
    }

    /// Whether the step's condition is true, or it has none.
    pub fn holds(&self) -> Result<bool, String> {
        self.deferred.condition.as_ref().map_or(Ok(true), |code| self.evaluate(code, true, expression::truth_of))
    }

    /// The instances of a computed matrix of the step with this name.
    pub fn instances(&self, step: &StepName, computed: &ComputedMatrix) -> Result<Vec<Instance>, String> {
        let mut axes = IndexMap::new();
        for (key, axis) in &computed.axes {
            let items = match axis {
                Axis::Values(values) => values.iter().cloned().map(Item::Text).collect(),
                Axis::Computed(code) => self.evaluate(code, false, expression::items_of)?,
            };
            let choices: Result<Vec<_>, _> = items.into_iter().map(|item| choice(key, item)).collect();
            axes.insert(key.clone(), choices.map_err(|why| format!("`{key}`: {why}"))?);
        }
        let widest = |choices: &Vec<Values>| choices.iter().map(Values::len).max().unwrap_or_default();
        if axes.values().map(widest).sum::<usize>() > MATRIX_NAMES_MAX {
            return Err(format!("with the fields of its objects, the matrix has more than {MATRIX_NAMES_MAX} names"));
        }
        let count = axes.values().map(Vec::len).fold(1, usize::saturating_mul).min(STEPS_MAX);
        let names: usize = computed.include.iter().chain(&computed.exclude).map(Values::len).sum();
        self.budget.spend(count * names * PER_ITEM)?;
        let inherit = |own: Vec<Values>| -> Vec<Values> {
            let inherited = &computed.inherited;
            let agrees = |own: &Values| own.iter().all(|(key, value)| inherited.get(key).is_none_or(|it| it == value));
            own.into_iter().filter(agrees).map(|own| inherited.clone().into_iter().chain(own).collect()).collect()
        };
        let base = step.base();
        let instance = |values: Values| {
            let name = matrix::instance_name(base, &values);
            limits::instance_name(&name).map(|()| Instance { name: name.into(), values })
        };
        matrix::instances(base, &axes, &computed.include, &computed.exclude, inherit)?
            .into_iter()
            .map(instance)
            .collect()
    }

    /// Binds `matrix` to the values of this instance for later evaluations.
    pub fn enter(&mut self, instance: &Instance) {
        // Start from the matrix values known at submission. They include the values of named cases inherited from the
        // parent step, which the instance itself does not store.
        let known = self.deferred.known.get("matrix").into_iter().flatten();
        let mut matrix: IndexMap<&str, Value> = known.map(|(key, it)| (&**key, Value::from(Serde(it)))).collect();
        let mut objects: IndexMap<&str, Vec<(&str, &str)>> = IndexMap::new();
        for (key, value) in &instance.values {
            match key.split_once('.') {
                Some((object, field)) => objects.entry(object).or_default().push((field, value)),
                None => drop(matrix.insert(key, value.as_str().into())),
            }
        }
        matrix.extend(objects.into_iter().map(|(key, fields)| (key, Value::from_pairs(fields))));
        self.context.insert("matrix", Value::from_pairs(matrix));
    }

    /// Binds `row` to this JSON object for later evaluations.
    pub fn enter_row(&mut self, json: &str) -> Result<(), String> {
        self.context.insert(ROW, RowValue::of_row(json).inspect_err(|_| self.blames_field.set(true))?);
        Ok(())
    }

    /// The limits of `spec` with the row's values filled in. `None` if no limit depends on the row.
    pub fn limits(&self, spec: &StepSpec) -> Result<Option<RowLimits>, String> {
        let mut limits = RowLimits::of(spec);
        for (limit, template) in &self.deferred.limits {
            limits
                .set(*limit, &self.render(template)?)
                .map_err(|why| format!("`{}: {template}`: {why}", limit.key()))?;
        }
        Ok((!self.deferred.limits.is_empty()).then_some(limits))
    }

    /// Renders the step's image name. `None` if the name was already known at submission.
    pub fn image(&self) -> Result<Option<String>, String> {
        let image = self.deferred.image.as_ref().map(|image| self.render(image)).transpose()?;
        image.as_deref().map_or(Ok(()), limits::image).map(|()| image)
    }

    /// Renders the command, if it was deferred, and the deferred environment variables. The results are checked
    /// together with the rest of `spec`.
    pub fn command_and_env(&self, spec: &StepSpec) -> Result<(Option<Command>, IndexMap<String, String>), String> {
        let unpassable = |reason| self.blame_unpassable(reason);
        let bytes = limits::text_bytes(spec);
        // Charge for the command and the environment, because each instance gets a copy of them.
        self.budget.spend(bytes / 4 + spec.env.len() * PER_ITEM)?;
        let mut room = ARGS_BYTES_MAX.saturating_sub(bytes);
        let mut render = |template: &Template| {
            let text = self.render(template).map_err(unpassable)?;
            room = (room + template.to_string().len()).checked_sub(text.len()).ok_or_else(|| unpassable(too_long()))?;
            Ok::<_, String>(text)
        };
        let words = self.deferred.command.iter().map(&mut render).collect::<Result<Vec<_>, _>>()?;
        let command = (!words.is_empty()).then(|| match &spec.command {
            Command::Script { shell, .. } => Command::Script { script: words.concat(), shell: shell.clone() },
            Command::Argv(_) => Command::Argv(words),
        });
        if let Some(command) = &command {
            let is_passable = || command.argv().iter().all(|word| limits::arg("", word, 0).is_ok());
            limits::command(command).map_err(|reason| if is_passable() { reason } else { unpassable(reason) })?;
        }
        let mut env = IndexMap::new();
        for (name, template) in &self.deferred.env {
            let value = render(template)?;
            limits::env_value(name, &value).map_err(unpassable)?;
            env.insert(name.clone(), value);
        }
        Ok((command, env))
    }

    /// After an expression has failed, returns the steps that are to blame. These are the steps that did not write a
    /// value that the expression names, or else all steps whose values it reads. No step is to blame if the expression
    /// needs a field that the row lacks.
    pub fn blamed(&self) -> Vec<&'a StepName> {
        self.blamed.borrow().clone()
    }

    /// After an expression has failed, whether a field of the row is to blame, because it is too long or has bytes that
    /// no argument can have.
    pub fn blames_field(&self) -> bool {
        self.blames_field.get()
    }

    /// The text that the pipeline itself has in a command was checked at submission. So if all expressions have a
    /// result and an argument cannot be passed, the result with a zero byte or else the longest one is to blame.
    fn blame_unpassable(&self, reason: String) -> String {
        let Some((weight, code)) = self.heaviest.take().filter(|_| !self.has_failed.get()) else { return reason };
        self.blame_reads(&code);
        match (self.blames_field(), weight) {
            (false, _) => reason,
            (true, usize::MAX) => format!(
                "{OPEN} {code} {CLOSE} has a zero byte or is not valid Unicode, so it cannot be an argument or a \
                 variable; read it from ${ROW_VARIABLE}"
            ),
            (true, _) => format!("{reason}; read a long field from ${ROW_VARIABLE}"),
        }
    }

    /// Blames everything that an expression reads.
    fn blame_reads(&self, code: &str) {
        self.blame(code, &Failure::Other(String::new()));
        self.blames_field.set(row_value::uses_row(code));
    }

    fn blame(&self, code: &str, failure: &Failure) {
        let is_missing = |named: &Reference| {
            let values = self.results.get(&*named.step).and_then(|result| result.values);
            named.key.as_ref().is_some_and(|key| values.is_none_or(|values| !values.contains_key(key)))
        };
        let mut suspects: Vec<_> = values_named(code).collect();
        if matches!(failure, Failure::Undefined) {
            if row_value::required_fields(code).iter().any(|path| self.row_lacks(path)) {
                suspects.clear();
            } else if suspects.iter().any(is_missing) {
                suspects.retain(is_missing);
            }
        }
        self.blamed
            .replace(suspects.iter().filter_map(|named| self.deferred.steps.get(&named.step)).flatten().collect());
    }

    /// Whether the row lacks a field such as `meta.id`.
    fn row_lacks(&self, path: &str) -> bool {
        let row = self.context.get(ROW).cloned();
        let field = row.and_then(|row| path.split('.').try_fold(row, |value, name| value.get_attr(name).ok()));
        field.is_none_or(|field| field.is_undefined())
    }

    fn render(&self, template: &Template) -> Result<String, String> {
        self.budget.spend((1 + template.0.len()) * PER_ITEM)?;
        let mut text = String::new();
        for part in &template.0 {
            match part {
                Part::Text(part) => text.push_str(part),
                Part::Expression(code) => text.push_str(&self.text_of(code)?),
            }
            if text.len() > ARGS_BYTES_MAX {
                return Err(too_long());
            }
        }
        Ok(text)
    }

    /// Evaluates an expression to a string. A plain field of the row is looked up directly, because compiling its
    /// expression for each row would cost far more.
    fn text_of(&self, code: &str) -> Result<String, String> {
        let field = row_value::only_field(code).and_then(|name| self.context.get(ROW)?.get_attr(name).ok());
        let text = match field.and_then(|field| expression::text_of(&field).ok()) {
            Some(text) => self.budget.spend(PER_ITEM + text.len()).map(|()| text)?,
            None => self.evaluate(code, false, expression::text_of)?,
        };
        let weight = if text.contains('\0') { usize::MAX } else { text.len() };
        let mut heaviest = self.heaviest.borrow_mut();
        if heaviest.as_ref().is_none_or(|(most, _)| weight > *most) {
            *heaviest = Some((weight, code.to_owned()));
        }
        Ok(text)
    }

    fn evaluate<T>(
        &self,
        code: &str,
        is_condition: bool,
        convert: fn(&Value) -> Result<T, Failure>,
    ) -> Result<T, String> {
        self.result_of(code, is_condition, convert).inspect_err(|_| {
            self.has_failed.set(true);
            if self.budget.is_used_up() {
                self.blame_reads(code);
            }
        })
    }

    fn result_of<T>(
        &self,
        code: &str,
        is_condition: bool,
        convert: fn(&Value) -> Result<T, Failure>,
    ) -> Result<T, String> {
        self.budget.begin(code, &self.context)?;
        let context = Value::from_pairs(self.context.iter().map(|(name, value)| (*name, value.clone())));
        let mut translated = self.translated.borrow_mut();
        let translated = match translated.entry((code.to_owned(), is_condition)) {
            Entry::Occupied(known) => known.into_mut(),
            // Translation can fail even at run time, because clients of version 0.2.0 submitted ambiguous expressions
            // without rejecting them.
            Entry::Vacant(new) => new.insert(
                operators::translate(code, &context, is_condition)
                    .map_err(|Refusal { message, hint }| format!("{message}; {hint}"))?,
            ),
        };
        let environment = self.environment.get_or_init(|| environment(&self.budget));
        expression::evaluate(environment, translated, context).and_then(|value| convert(&value)).map_err(|failure| {
            self.blame(code, &failure);
            let sentence = failure.sentence(&format!("{OPEN} {code} {CLOSE}"));
            if matches!(failure, Failure::Undefined) { sentence + &self.what_exists(code) } else { sentence }
        })
    }

    /// Lists what an expression could have used, for an error message: the values of the steps that it refers to, and
    /// the fields of the current row.
    fn what_exists(&self, code: &str) -> String {
        let describe = |step: String| {
            let keys = self.results.get(&*step).and_then(|result| result.values).into_iter().flat_map(BTreeMap::keys);
            match keys.take(20).map(String::as_str).collect::<Vec<_>>().join(", ") {
                keys if keys.is_empty() => format!("; {step} wrote no values to $LONGSHORE_OUTPUT"),
                keys => format!("; the values of {step} are {keys}"),
            }
        };
        let row = self.context.get(ROW).filter(|_| row_value::uses_row(code));
        let fields = row.and_then(|row| row.try_iter().ok()).map(|names| {
            let names: Vec<_> = names.take(20).map(|name| limits::beginning(&name.to_string()).into_owned()).collect();
            format!("; the fields of the row are {}", names.join(", "))
        });
        values_named(code).map(|named| describe(named.step)).chain(fields).collect()
    }
}

/// An expression's references to the values of steps.
fn values_named(code: &str) -> impl Iterator<Item = Reference> {
    expression::references(code).unwrap_or_default().into_iter().filter(|named| !named.is_outcome)
}

/// The matrix values that one list entry gives to an instance. If the entry is an object under the key `case`, its
/// field `dir` becomes the value `case.dir`.
fn choice(key: &str, item: Item) -> Result<Values, String> {
    let values: Values = match item {
        Item::Text(text) => [(key.to_owned(), text)].into(),
        Item::Object(fields) => fields.into_iter().map(|(field, text)| (format!("{key}.{field}"), text)).collect(),
    };
    if values.is_empty() {
        return Err("an object has no fields".to_owned());
    }
    values.iter().flat_map(|(key, value)| [key, value]).try_for_each(|text| matrix::check_value(text))?;
    Ok(values)
}

fn texts<'a>(values: impl IntoIterator<Item = (&'a String, &'a String)>) -> Value {
    Value::from_pairs(values.into_iter().map(|(key, value)| (key.as_str(), value.as_str())))
}

fn too_long() -> String {
    format!(
        "with the values of other steps or of its row, its arguments and environment have more than {ARGS_BYTES_MAX} bytes"
    )
}
