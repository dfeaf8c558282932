//! Resolves `for_each`, and decides where `row` may be used.

use std::collections::HashSet;

use indexmap::IndexSet;
use longshore_protocol::StepName;

use super::links::Links;
use super::misplaced::Misplaced;
use super::resolver::Resolver;
use crate::deferred::Template;
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::features::for_each;
use crate::file::keys::{RawPipeline, RawStep};
use crate::matrix::Values;
use crate::members::{Cause, Members, Violation};
use crate::model::PlannedStep;
use crate::row_value::{named_fields, required_fields, uses_row};
use crate::rows::ForEach;
use crate::syntax::tree::Node;

impl Resolver<'_> {
    /// Reports an error and returns `None` if the template uses `row`.
    pub(super) fn without_row(&mut self, template: Template, place: Option<&Node>, why: Misplaced) -> Option<Template> {
        let Some(code) = template.codes().find(|code| uses_row(code)) else { return Some(template) };
        self.diagnostics.add(why.error(code).at(place, self.text));
        None
    }

    #[expect(clippy::option_option, reason = "the outer one is `None` after an error, the inner one without a value")]
    pub(super) fn for_each(
        &mut self,
        step: &RawStep,
        node: &Node,
        links: &Links,
        values: &Values,
    ) -> Option<Option<ForEach>> {
        let Some((written, place)) = step.for_each.as_ref().zip(node.get("for_each")) else { return Some(None) };
        let source = match step.source_of_rows() {
            // If the name was not found, an error has already been reported.
            Some(name) => Some(self.source_of_rows(name, links, values)?),
            None => None,
        };
        for_each::read(self, written, source, place, values).map(Some)
    }

    fn source_of_rows(&mut self, name: &str, links: &Links, values: &Values) -> Option<StepName> {
        let link = links.rows.as_ref()?;
        let mut instances = self.linked(link, Some(values));
        if let [first, _, ..] = &instances[..] {
            let error = Diagnostic::new(format!("`{name}` has several instances, each with its outputs"));
            let hint = format!("name one, as in `step: \"{first}\"`, or give this step the same matrix");
            self.diagnostics.add(error.at(link.span.clone(), "which instance?").hint(hint));
            return None;
        }
        instances.pop()
    }
}

/// For each step in the file, returns whether it runs once per data set row. `order` must list parents before their
/// children.
pub(super) fn with_rows(nodes: &[Node], links: &[Links], order: &[usize]) -> Vec<bool> {
    let mut has_rows: Vec<bool> = nodes.iter().map(|node| node.get("for_each").is_some()).collect();
    for &at in order {
        has_rows[at] |= links[at].parent.as_ref().is_some_and(|parent| has_rows[parent.target.step()]);
    }
    has_rows
}

/// Checks the dependency rules for steps that run once per data set row. Also records in each `for_each` step which row
/// fields those steps use.
pub(super) fn complete(
    steps: &mut [PlannedStep],
    raw: &RawPipeline,
    nodes: &[Node],
    links: &[Links],
    diagnostics: &mut Diagnostics,
) {
    let Some(members) = Members::of(steps) else { return };
    let in_file = |name: &StepName| raw.steps.iter().position(|step| step.name == name.base());
    // Report each step only once, because all instances of a matrix would have the same error.
    let mut reported = HashSet::new();
    for Violation { step, cause, message, hint } in members.violations().filter(|it| reported.insert(it.step.base())) {
        let Some(at) = in_file(step) else { continue };
        let span = match cause {
            Cause::Key(key) => nodes[at].entry(key).map(|entry| entry.key_span.clone()),
            Cause::Link(other) => {
                let other = in_file(other);
                // If the step refers to the other step several times, point at the last reference. Inputs and
                // expressions are listed last, and are more informative than `needs`.
                links[at].all().filter(|link| Some(link.target.step()) == other).last().map(|link| link.span.clone())
            }
        };
        let error = Diagnostic::new(format!("step `{step}`: {message}"));
        diagnostics.add(error.at(span.unwrap_or_else(|| nodes[at].head()), "here").hint(hint));
    }
    let mut fields = vec![IndexSet::new(); steps.len()];
    for (step, head) in steps.iter().zip(members.into_heads()) {
        if let Some((deferred, head)) = step.deferred.as_ref().zip(head) {
            fields[head].extend(deferred.codes().flat_map(required_fields));
        }
    }
    for (step, fields) in steps.iter_mut().zip(fields) {
        let Some(rows) = &mut step.for_each else { continue };
        let image = step.deferred.iter().flat_map(|deferred| &deferred.image).flat_map(Template::codes);
        rows.image_fields = image.flat_map(named_fields).collect::<IndexSet<_>>().into_iter().collect();
        rows.fields = fields.into_iter().collect();
        if let Err(message) = for_each::check(rows)
            && let Some(at) = in_file(&step.name)
        {
            diagnostics.add(Diagnostic::new(message).at(nodes[at].place("for_each"), "these rows"));
        }
    }
}
