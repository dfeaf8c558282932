//! What all steps need to be resolved, and how a value is rendered and checked.

use std::collections::HashMap;

use super::matrix::Expansion;
use super::names::Names;
use super::template::{Matrix, TemplateError, Templates};
use crate::deferred::{Deferred, Template};
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::feature_limits;
use crate::file::keys::RawPipeline;
use crate::file::nested_keys::RawBuild;
use crate::file::tree::Node;
use crate::limits::Check;
use crate::matrix::Values;

/// The builds that have a `name`.
pub(super) type NamedBuilds<'a> = HashMap<&'a str, (&'a RawBuild, &'a Node)>;

/// Its methods return `None` only after an error was added.
pub(super) struct Resolver<'a> {
    pub(super) raw: &'a RawPipeline,
    pub(super) root: &'a Node,
    pub(super) text: &'a str,
    pub(super) names: Names<'a>,
    pub(super) expansions: &'a [Expansion],
    pub(super) builds: NamedBuilds<'a>,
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

    /// The entries of the list under a key, unless there are too many.
    pub(super) fn list<'n>(&mut self, key: &str, place: Option<&'n Node>) -> Option<&'n [Node]> {
        let items = place.map(Node::items).unwrap_or_default();
        self.check(feature_limits::count(key, items.len()), place).map(|()| items)
    }

    /// Renders and checks a value that may be missing.
    #[expect(clippy::option_option, reason = "the outer one is `None` after an error, the inner one without a value")]
    pub(super) fn optional(
        &mut self,
        text: Option<&String>,
        place: Option<&Node>,
        values: &Values,
        check: impl Fn(&str) -> Check,
    ) -> Option<Option<String>> {
        text.map_or(Some(None), |text| self.checked(text, place, values, check).map(Some))
    }

    /// Renders and checks a value.
    pub(super) fn checked(
        &mut self,
        text: &str,
        place: Option<&Node>,
        values: &Values,
        check: impl Fn(&str) -> Check,
    ) -> Option<String> {
        let text = self.render(text, place, values)?;
        self.check(check(&text), place).map(|()| text)
    }

    /// Renders a text that must be known at submission.
    pub(super) fn render(&mut self, text: &str, place: Option<&Node>, values: &Values) -> Option<String> {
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

    /// Renders what is known of a text.
    pub(super) fn template(&mut self, text: &str, place: Option<&Node>, values: &Values) -> Option<Template> {
        let matrix = Matrix { values, computed: &self.computed };
        let rendered = self.templates.render(text, matrix, &mut self.deferred.known);
        rendered.map_err(|error| self.diagnostics.add(error.at(place, self.text))).ok()
    }

    /// Adds an error for the value at a place.
    pub(super) fn check<T>(&mut self, result: Result<T, String>, place: Option<&Node>) -> Option<T> {
        let span = place.map_or_else(|| self.root.head(), Node::head);
        result.map_err(|message| self.diagnostics.add(Diagnostic::new(message).at(span, "invalid value"))).ok()
    }
}

/// `None` if one is. Unlike `collect` it goes on after that, so that a user sees the errors of all.
pub(super) fn all<T>(results: impl Iterator<Item = Option<T>>) -> Option<Vec<T>> {
    results.collect::<Vec<_>>().into_iter().collect()
}
