//! The shared state that is needed to resolve steps.

use std::collections::HashMap;

use longshore_protocol::StepName;

use super::cases::Cases;
use super::matrix::Expansion;
use super::misplaced::Misplaced;
use super::names::Names;
use super::template::{Matrix, TemplateError, Templates};
use crate::deferred::{Deferred, Template};
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::expression::references;
use crate::features::builds::NamedBuilds;
use crate::file::keys::RawPipeline;
use crate::matrix::Values;
use crate::reader::Reader;
use crate::row_value::uses_row;
use crate::syntax::tree::Node;

/// Resolves steps. Its methods return `None` only after reporting an error.
pub(super) struct Resolver<'a> {
    pub(super) raw: &'a RawPipeline,
    pub(super) root: &'a Node,
    pub(super) text: &'a str,
    pub(super) names: Names<'a>,
    pub(super) expansions: &'a [Expansion],
    pub(super) builds: &'a NamedBuilds<'a>,
    pub(super) templates: Templates,
    pub(super) diagnostics: &'a mut Diagnostics,
    /// The keys of the current step's matrix whose values another step computes.
    pub(super) computed: Vec<String>,
    /// The named cases of the current step's matrix.
    pub(super) cases: &'a Cases,
    /// The parts of the current instance that can be evaluated only during the run, as collected so far.
    pub(super) deferred: Deferred,
    /// Whether the current step runs once per row.
    pub(super) has_rows: bool,
    /// The `for_each` ancestor that supplies the rows of the step instance being resolved, if any.
    pub(super) head: Option<StepName>,
    /// Maps each per-row step resolved so far to its `for_each` step.
    pub(super) heads: HashMap<StepName, StepName>,
    /// The total text size of the instances resolved so far. A short template can expand to a long text in each
    /// instance.
    pub(super) text_bytes: usize,
}

impl<'a> Resolver<'a> {
    /// The value of a key in a step, else in `defaults`.
    pub(super) fn own_or_default<'n>(&self, step: &'n Node, key: &str) -> Option<&'n Node>
    where
        'a: 'n,
    {
        step.get(key).or_else(|| self.root.get("defaults")?.get(key))
    }

    /// Renders the expressions in a string whose values are already known, and defers the others.
    pub(super) fn template(&mut self, text: &str, place: Option<&Node>, values: &Values) -> Option<Template> {
        let template = self.parsed(text, place, values)?;
        if self.has_rows { Some(template) } else { self.without_row(template, place, Misplaced::WithoutRows) }
    }

    fn parsed(&mut self, text: &str, place: Option<&Node>, values: &Values) -> Option<Template> {
        let matrix = Matrix { values, cases: self.cases, computed: &self.computed };
        let rendered = self.templates.render(text, matrix, &mut self.deferred.known);
        rendered.map_err(|error| self.diagnostics.add(error.at(place, self.text))).ok()
    }

    fn report_too_late(&mut self, code: &str, place: Option<&Node>) {
        let error = TemplateError {
            message: format!("`{code}` is not known until the run is under way"),
            part: code.to_owned(),
            hint: Some("it can be used in `env`, `run`, `command`, `when` and `matrix` of a step".to_owned()),
        };
        self.diagnostics.add(error.at(place, self.text));
    }
}

impl Reader for Resolver<'_> {
    fn render(&mut self, text: &str, place: Option<&Node>, values: &Values) -> Option<String> {
        let template = self.parsed(text, place, values)?;
        let template = self.without_row(template, place, Misplaced::Elsewhere)?;
        let Some(code) = template.codes().next() else { return Some(template.to_string()) };
        self.report_too_late(code, place);
        None
    }

    fn by_row(&mut self, text: &str, place: Option<&Node>, values: &Values) -> Option<Template> {
        let template = self.template(text, place, values)?;
        let waits_for_more = |code: &&str| !uses_row(code) || references(code).is_ok_and(|steps| !steps.is_empty());
        let Some(code) = template.codes().find(waits_for_more) else { return Some(template) };
        self.report_too_late(code, place);
        None
    }

    fn check<T>(&mut self, result: Result<T, String>, place: Option<&Node>) -> Option<T> {
        let span = place.map_or_else(|| self.root.head(), Node::head);
        result.map_err(|message| self.diagnostics.add(Diagnostic::new(message).at(span, "invalid value"))).ok()
    }

    fn report(&mut self, error: Diagnostic) {
        self.diagnostics.add(error);
    }
}
