//! Finds the steps that each step waits for. Dependencies come from `from`, `needs`, `inputs`, `for_each` and
//! expressions. A clean-up step can also have implicit ones.

use super::condition::Condition;
use super::errors::place_of;
use super::names::{Link, Names, Target};
use crate::diagnostic::{Diagnostics, Span};
use crate::expression::{self, Piece, Reference};
use crate::file::keys::RawStep;
use crate::syntax::tree::Node;

/// The steps that a step waits for, according to the file.
pub(super) struct Links {
    pub(super) parent: Option<Link>,
    pub(super) needs: Vec<Link>,
    /// One link for each of the step's inputs. An entry is `None` after an error.
    pub(super) inputs: Vec<Option<Link>>,
    pub(super) named: Vec<Named>,
    /// The step that produces this step's `for_each` data set, if any.
    pub(super) rows: Option<Link>,
}

/// A step that an expression refers to.
pub(super) struct Named {
    pub(super) reference: Reference,
    pub(super) link: Link,
    pub(super) in_condition: bool,
}

impl Links {
    /// All dependencies except those in `needs`. If such a dependency is a matrix step, this step's own matrix values
    /// can narrow it to a single instance.
    pub(super) fn paired(&self) -> impl Iterator<Item = &Link> {
        let named = self.named.iter().map(|named| &named.link);
        self.parent.iter().chain(self.inputs.iter().flatten()).chain(named).chain(&self.rows)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Link> {
        self.needs.iter().chain(self.paired())
    }
}

/// Finds the dependencies of every step.
pub(super) fn of_steps(
    steps: &[RawStep],
    root: &Node,
    text: &str,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Vec<Links> {
    let nodes = root.get("steps").map_or_default(Node::items);
    let shared = [root.get("env"), root.get("defaults").and_then(|defaults| defaults.get("env"))];
    let shared: Vec<_> = shared.into_iter().flatten().flat_map(Node::entries).collect();
    let shared: Vec<_> = shared.iter().flat_map(|entry| references(&entry.node, text)).collect();
    let mut links = Vec::with_capacity(steps.len());
    for (step, node) in steps.iter().zip(nodes) {
        let mut find = |name: &str, key: &str, span: Span| {
            names.find(&step.name, name, key, span).map_err(|error| diagnostics.add(error.may_follow())).ok()
        };
        let items = |key| node.get(key).map_or_default(Node::items);
        let parent = step.from.as_deref().and_then(|from| find(from, "from", node.place("from")));
        let needs = step.needs.iter().zip(items("needs"));
        let needs = needs.filter_map(|(name, place)| find(name, "needs", place.head())).collect();
        let inputs = step.inputs.iter().zip(items("inputs"));
        let inputs = inputs.map(|(input, place)| find(&input.from, "from", place.place("from"))).collect();
        let rows = step.source_of_rows().zip(node.get("for_each"));
        let rows = rows.and_then(|(name, place)| find(name, "step", place.place("step")));
        let own = texts(node).flat_map(|value| references(value, text));
        let found = shared.iter().cloned().chain(own).map(|found| (found, false));
        let found = found.chain(in_condition(step, node).into_iter().map(|found| (found, true)));
        let named = found.filter_map(|((reference, span), in_condition)| {
            let link = find(&reference.step, if reference.is_outcome { "outcome" } else { "steps" }, span)?;
            Some(Named { reference, link, in_condition })
        });
        links.push(Links { parent, needs, inputs, named: named.collect(), rows });
    }
    add_cleanups(steps, nodes, &mut links);
    links
}

/// The YAML values in a step's definition that can contain expressions referring to other steps.
fn texts(step: &Node) -> impl Iterator<Item = &Node> {
    let values = ["env", "matrix"].into_iter().filter_map(|key| step.get(key)).flat_map(Node::entries);
    let words = step.get("command").map_or_default(Node::items);
    let names =
        step.get("push").and_then(|push| push.get("to")).into_iter().flat_map(|to| to.items().iter().chain([to]));
    values.map(|entry| &entry.node).chain(words).chain(names).chain(step.get("run")).chain(step.get("image"))
}

/// Finds the step references in a value. Invalid expressions are skipped here, and reported when they are rendered.
fn references(value: &Node, file: &str) -> Vec<(Reference, Span)> {
    let mut found = Vec::new();
    for piece in expression::pieces(value.text()) {
        if let Piece::Expression { code, whole } = piece {
            let references = expression::references(code).unwrap_or_default();
            found.extend(references.into_iter().map(|reference| (reference, place_of(whole, Some(value), file))));
        }
    }
    found
}

fn in_condition(step: &RawStep, node: &Node) -> Vec<(Reference, Span)> {
    let Condition::Expression(code) = Condition::of(step) else { return Vec::new() };
    let references = expression::references(code).unwrap_or_default();
    references.into_iter().map(|reference| (reference, node.place("when"))).collect()
}

/// Adds the implicit dependencies of clean-up steps (`when: failed` or `when: always`). If a clean-up step has neither
/// `from` nor `needs`, it waits for every step that is not a clean-up step and does not depend on one.
fn add_cleanups(steps: &[RawStep], nodes: &[Node], links: &mut [Links]) {
    let cleanups: Vec<usize> = (0..steps.len()).filter(|at| Condition::of(&steps[*at]).is_cleanup()).collect();
    let mut dependents = vec![Vec::new(); steps.len()];
    for (at, links) in links.iter().enumerate().filter(|_| !cleanups.is_empty()) {
        links.all().for_each(|link| dependents[link.target.step()].push(at));
    }
    let mut is_late = vec![false; steps.len()];
    let mut ahead = cleanups.clone();
    while let Some(at) = ahead.pop() {
        if !std::mem::replace(&mut is_late[at], true) {
            ahead.extend(&dependents[at]);
        }
    }
    let mut room = crate::limits::EDGES_MAX + 1; // then there is an error anyway
    for at in cleanups.into_iter().filter(|at| steps[*at].from.is_none() && steps[*at].needs.is_empty()) {
        let link = |other| Link { target: Target::Step(other), span: nodes[at].place("when") };
        links[at].needs = (0..steps.len()).filter(|other| !is_late[*other]).take(room).map(link).collect();
        room -= links[at].needs.len();
    }
}
