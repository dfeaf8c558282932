//! Reads a step's own matrix.

use std::collections::HashSet;

use indexmap::IndexMap;

use super::cases::{Cases, NO_CASES};
use super::misplaced::Misplaced;
use super::pairing::Pairing;
use super::template::{Matrix, Templates};
use crate::deferred::{Axis, ComputedMatrix, Known};
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::expression::{OPEN, list_of, only_expression};
use crate::file::keys::RawStep;
use crate::limits::MATRIX_NAMES_MAX;
use crate::matrix::{self, ADJUSTMENTS_MAX, Values};
use crate::row_value::uses_row;
use crate::syntax::flow;
use crate::syntax::tree::{Entry, Node, Value};

/// The instances of a step.
#[derive(Debug, Default)]
pub(super) struct Expansion {
    /// The matrix values of each instance. Empty after an error. If the step has no matrix, or a computed one, the
    /// instances hold only the parent's values.
    pub(super) instances: Vec<Values>,
    /// Set if another step computes part of the matrix. Holds the matrix, and the values from submission time that its
    /// expressions use.
    pub(super) computed: Option<(ComputedMatrix, Known)>,
    /// The named cases of the step and of its parent.
    pub(super) cases: Cases,
}

/// Reads a matrix from a YAML node that has already been checked against the schema.
pub(super) struct MatrixReader<'a> {
    pub(super) templates: &'a Templates,
    pub(super) text: &'a str,
    pub(super) errors: Vec<Diagnostic>,
}

impl MatrixReader<'_> {
    pub(super) fn expand(
        &mut self,
        step: &RawStep,
        node: &Node,
        parent: &Pairing<'_>,
        mut cases: Cases,
        diagnostics: &mut Diagnostics,
    ) -> Expansion {
        let inherited = || parent.inherit(vec![Values::new()]);
        let Some(place) = node.get("matrix").filter(|_| step.matrix.is_some()) else {
            return Expansion { instances: inherited(), computed: None, cases };
        };
        let (read, known) = self.read(step, place, parent);
        for entry in place.entries().iter().filter(|entry| read.axes.contains_key(&entry.key)) {
            self.cases(entry, &read, parent, &mut cases);
        }
        self.check_includes(place, &cases);
        let known_values = |(key, axis): (&String, &Axis)| match axis {
            Axis::Values(values) => Some((key.clone(), matrix::choices(key, values))),
            Axis::Computed(_) => None,
        };
        let expansion = match read.axes.iter().map(known_values).collect::<Option<IndexMap<_, _>>>() {
            _ if !self.errors.is_empty() => Expansion::default(),
            // The schema check has already refused every name of the matrix.
            _ if step.matrix.as_ref().is_some_and(IndexMap::is_empty) => Expansion::default(),
            None => Expansion { instances: inherited(), computed: Some((read, known)), cases },
            Some(axes) => {
                let none = || format!("`exclude` leaves nothing of the matrix, so `{}` would never run", step.name);
                let instances =
                    matrix::instances(&step.name, &axes, &read.include, &read.exclude, |own| parent.inherit(own))
                        .and_then(|instances| if instances.is_empty() { Err(none()) } else { Ok(instances) })
                        .map_err(|message| {
                            self.errors.push(Diagnostic::new(message).at(place.head(), "in this matrix"));
                        });
                Expansion { instances: instances.unwrap_or_default(), computed: None, cases }
            }
        };
        self.errors.drain(..).for_each(|error| diagnostics.add(error));
        expansion
    }

    fn read(&mut self, step: &RawStep, place: &Node, parent: &Pairing<'_>) -> (ComputedMatrix, Known) {
        let mut read = ComputedMatrix::default();
        let mut known = Known::new();
        if place.entries().is_empty() {
            let error = Diagnostic::new("the matrix is empty").at(place.head(), "no names");
            self.errors.push(error.hint("write for example `cc: [gcc, clang]`"));
        }
        // Treat `include` and `exclude` as ordinary matrix keys if they hold a list of plain values, for compatibility
        // with 0.1.0.
        let adjusts = |entry: &&Entry| {
            let has_mapping = entry.node.items().iter().any(|item| matches!(item.value, Value::Map(_)));
            has_mapping && matches!(&*entry.key, "include" | "exclude")
        };
        let (adjustments, axes): (Vec<_>, Vec<_>) = place.entries().iter().partition(adjusts);
        if axes.len() > MATRIX_NAMES_MAX {
            let message = format!("the matrix has {} names, the limit is {MATRIX_NAMES_MAX}", axes.len());
            self.errors.push(Diagnostic::new(message).at(place.head(), "in this matrix"));
            return (read, known);
        }
        for entry in axes {
            self.errors.extend(check_name("matrix", "matrix", entry));
            // Skip a key that is missing from `step.matrix`. It failed the schema check, which has already reported an
            // error.
            if step.matrix.iter().any(|matrix| matrix.contains_key(&entry.key)) {
                let axis = self.axis(entry, &mut known);
                if matches!(axis, Axis::Computed(_)) && parent.has_name(&entry.key) {
                    let error = Diagnostic::new(format!("`{}` cannot be computed: the step inherits it", entry.key));
                    self.errors.push(error.at(entry.key_span.clone(), "inherited").hint("give the list another name"));
                }
                read.axes.insert(entry.key.clone(), axis);
            }
        }
        for entry in adjustments {
            let entries = self.adjustments(entry, &read.axes, parent);
            *(if entry.key == "include" { &mut read.include } else { &mut read.exclude }) = entries;
        }
        (read, known)
    }

    fn axis(&mut self, entry: &Entry, known: &mut Known) -> Axis {
        let key = &entry.key;
        let node = &entry.node;
        let values: Vec<(String, &Node)> = match (&node.value, only_expression(node.text())) {
            (Value::List(items), _) => items.iter().filter_map(|item| Some((self.scalar(item)?, item))).collect(),
            (Value::Map(cases), _) => cases.iter().map(|case| (case.key.clone(), &case.node)).collect(),
            (_, Some(code)) if uses_row(code) => {
                return self.invalid(Misplaced::Elsewhere.error(code).at(Some(node), self.text));
            }
            (_, Some(code)) => {
                let matrix = Matrix { values: &Values::new(), cases: &NO_CASES, computed: &[] };
                let code = &self.templates.spelled(code, matrix);
                match self.templates.evaluate(code, node.text().trim(), matrix, known, false, list_of) {
                    Ok(Some(values)) => values.into_iter().map(|value| (value, node)).collect(),
                    Ok(None) => return Axis::Computed(code.to_owned()),
                    Err(error) => return self.invalid(error.at(Some(node), self.text)),
                }
            }
            (_, None) => {
                let error = Diagnostic::new(format!("`{key}` must be a list, not a string"));
                let hint = if node.text().contains(OPEN) {
                    "a template must be the whole value, and give a list: `${{ parameters.NAME | split(\",\") }}`"
                        .to_owned()
                } else {
                    format!("write a list: {}", flow::of(&flow::entries(node.text()).into()))
                };
                return self.invalid(error.at(node.head(), "expected a list").hint(hint));
            }
        };
        if values.is_empty() && node.items().is_empty() {
            let error = Diagnostic::new(format!("`{key}` has no values, so the step would never run"));
            self.errors.push(error.at(node.head(), "no values"));
        }
        let mut seen = IndexMap::new();
        for (value, node) in values {
            self.check_value(&value, node);
            if let Some(first) = seen.insert(value.clone(), node.head()) {
                let error = Diagnostic::new(format!("`{key}` has the value `{value}` twice"));
                self.errors.push(error.at(node.head(), "again").at(first, "first here"));
            }
        }
        Axis::Values(seen.into_keys().collect())
    }

    /// If this matrix key is written as named cases (named sets of values), adds their values to `all`.
    fn cases(&mut self, entry: &Entry, matrix: &ComputedMatrix, parent: &Pairing<'_>, all: &mut Cases) {
        let key = &entry.key;
        let cases = entry.node.entries();
        if cases.is_empty() {
            return;
        }
        if matches!(&**key, "include" | "exclude") {
            let error = Diagnostic::new(format!("`{key}` must be a list of mappings"));
            self.errors.push(error.at(entry.node.head(), "expected a list"));
        }
        if matrix.axes.values().any(|axis| matches!(axis, Axis::Computed(_))) {
            let error = Diagnostic::new(format!("`{key}` cannot have named cases: the matrix is computed"));
            self.errors.push(error.at(entry.key_span.clone(), "named cases").hint("let the step compute objects"));
        }
        for case in cases.iter().filter(|case| case.node.entries().len() > MATRIX_NAMES_MAX) {
            let message = format!("the case `{}` has more than {MATRIX_NAMES_MAX} values", case.key);
            self.errors.push(Diagnostic::new(message).at(case.key_span.clone(), "too many"));
        }
        let mut seen = HashSet::new();
        for value in cases.iter().flat_map(|case| case.node.entries()) {
            self.check_value(value.node.text(), &value.node);
            if value.node.text().contains(OPEN) {
                let error = Diagnostic::new("a value of a case cannot have a template").at(value.node.head(), "here");
                self.errors.push(error.hint("write it where the value is used"));
            }
            let name = &value.key;
            if !seen.insert(name) {
                continue;
            }
            self.errors.extend(check_name("matrix", "matrix", value));
            let other = all.owner(name).filter(|other| other != key).map(|other| format!("a case of `{other}`"));
            let is_axis = matrix.axes.contains_key(name) || parent.has_name(name);
            if let Some(other) = other.or_else(|| is_axis.then(|| "the matrix".to_owned())) {
                let error = Diagnostic::new(format!("`{name}` is already a name in {other}"));
                self.errors.push(error.at(value.key_span.clone(), "again").hint("give one of them another name"));
            }
        }
        all.insert(key, cases.iter().map(|case| (case.key.clone(), values_of(&case.node))).collect());
    }

    /// Rejects an `include` entry that sets a value belonging to a named matrix case, but does not say which case.
    /// Cases are matched only by name, so the entry would overwrite that value in every case.
    fn check_includes(&mut self, matrix: &Node, cases: &Cases) {
        for entry in matrix.get("include").into_iter().flat_map(Node::items) {
            for value in entry.entries() {
                if let Some(key) = cases.owner(&value.key).filter(|key| entry.get(key).is_none()) {
                    let error = Diagnostic::new(format!("`{}` is a value of the cases of `{key}`", value.key));
                    let hint = format!("name the case: `{key}: NAME`");
                    self.errors.push(error.at(value.key_span.clone(), "matches no instance").hint(hint));
                }
            }
        }
    }

    /// The entries of `include` or `exclude`.
    fn adjustments(&mut self, list: &Entry, axes: &IndexMap<String, Axis>, parent: &Pairing<'_>) -> Vec<Values> {
        let key = &list.key;
        let items = list.node.items();
        if items.len() > ADJUSTMENTS_MAX {
            let message = format!("`{key}` has {} entries, the limit is {ADJUSTMENTS_MAX}", items.len());
            self.errors.push(Diagnostic::new(message).at(list.key_span.clone(), "too many"));
        }
        for item in items.iter().filter(|item| !(1..=MATRIX_NAMES_MAX).contains(&item.entries().len())) {
            let message = format!("an entry of `{key}` must be a mapping with 1 to {MATRIX_NAMES_MAX} names");
            self.errors.push(Diagnostic::new(message).at(item.head(), "invalid entry"));
        }
        for entry in items.iter().flat_map(Node::entries) {
            self.errors.extend(check_name("matrix", "matrix", entry));
            self.check_value(entry.node.text(), &entry.node);
            let name = &entry.key;
            let value = entry.node.text();
            let unknown = match axes.get(name) {
                _ if key == "include" => continue,
                Some(Axis::Values(values)) if values.iter().any(|own| own == value) => continue,
                None if parent.has_value(name, value) => continue,
                Some(Axis::Computed(_)) => continue,
                None if !parent.has_name(name) => format!("name `{name}`"),
                _ => format!("value `{value}` under `{name}`"),
            };
            let error = Diagnostic::new(format!("the matrix has no {unknown}"));
            self.errors.push(error.at(entry.key_span.clone(), "excludes nothing"));
        }
        items.iter().map(values_of).collect()
    }

    fn scalar(&mut self, item: &Node) -> Option<String> {
        if let Value::Scalar { text, .. } = &item.value {
            return Some(text.clone());
        }
        let error = Diagnostic::new("a matrix value must be a string, a number or a boolean");
        self.errors.push(
            error
                .at(item.head(), "invalid value")
                .hint("name values that belong together: `case: {a: {cc: gcc}, b: {cc: clang}}`"),
        );
        None
    }

    fn check_value(&mut self, value: &str, node: &Node) {
        if let Err(message) = matrix::check_value(value) {
            let error = Diagnostic::new(message).at(node.head(), "invalid value");
            self.errors.push(error.hint("use a short value here, and put the long text into `run`"));
        }
    }

    fn invalid(&mut self, error: Diagnostic) -> Axis {
        self.errors.push(error);
        Axis::Values(Vec::new())
    }
}

fn values_of(mapping: &Node) -> Values {
    mapping.entries().iter().map(|entry| (entry.key.clone(), entry.node.text().to_owned())).collect()
}

/// Checks that a key is a valid name for use in templates, as in `matrix.NAME`. `group` is the part before the dot.
pub(super) fn check_name(what: &str, group: &str, entry: &Entry) -> Option<Diagnostic> {
    let key = &entry.key;
    let is_valid = key.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && key.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'))
        && key.len() <= 100;
    if is_valid {
        return None;
    }
    let message =
        format!("`{key}` is not a valid {what} name: use letters, digits, `_` and `-`, and begin with a letter");
    Some(Diagnostic::new(message).at(entry.key_span.clone(), format!("cannot be used as `{group}.NAME`")))
}
