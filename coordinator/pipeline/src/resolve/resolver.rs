//! What all steps need to be resolved.

use super::matrix::Expansion;
use super::names::Names;
use super::template::{Matrix, TemplateError, Templates};
use crate::deferred::{Deferred, Template};
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::features::builds::NamedBuilds;
use crate::file::keys::RawPipeline;
use crate::matrix::Values;
use crate::reader::Reader;
use crate::syntax::tree::Node;

/// Its methods return `None` only after an error was added.
pub(super) struct Resolver<'a> {
    pub(super) raw: &'a RawPipeline,
    pub(super) root: &'a Node,
    pub(super) text: &'a str,
    pub(super) names: Names<'a>,
    pub(super) expansions: &'a [Expansion],
    pub(super) builds: &'a NamedBuilds<'a>,
    pub(super) templates: Templates,
    pub(super) diagnostics: &'a mut Diagnostics,
    /// The names of the current step's matrix whose values a step computes.
    pub(super) computed: Vec<String>,
    /// What is deferred of the current instance so far.
    pub(super) deferred: Deferred,
}

impl<'a> Resolver<'a> {
    /// The value of a key in a step, else in `defaults`.
    pub(super) fn own_or_default<'n>(&self, step: &'n Node, key: &str) -> Option<&'n Node>
    where
        'a: 'n,
    {
        step.get(key).or_else(|| self.root.get("defaults")?.get(key))
    }

    /// Renders what is known of a text.
    pub(super) fn template(&mut self, text: &str, place: Option<&Node>, values: &Values) -> Option<Template> {
        let matrix = Matrix { values, computed: &self.computed };
        let rendered = self.templates.render(text, matrix, &mut self.deferred.known);
        rendered.map_err(|error| self.diagnostics.add(error.at(place, self.text))).ok()
    }
}

impl Reader for Resolver<'_> {
    fn render(&mut self, text: &str, place: Option<&Node>, values: &Values) -> Option<String> {
        let template = self.template(text, place, values)?;
        let Some(code) = template.codes().next() else { return Some(template.to_string()) };
        let error = TemplateError {
            message: format!("`{code}` is not known until the run is under way"),
            part: code.to_owned(),
            hint: Some("it can stand in `env`, `run`, `command`, `when` and `matrix` of a step".to_owned()),
        };
        self.diagnostics.add(error.at(place, self.text));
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
