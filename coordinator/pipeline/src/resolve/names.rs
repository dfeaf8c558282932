//! Finds the steps that `from` and `needs` name, and an order in which steps can run.

use std::borrow::Cow;
use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, HashSet, VecDeque};

use petgraph::Direction::{Incoming, Outgoing};
use petgraph::algo::kosaraju_scc;
use petgraph::graph::{DiGraph, NodeIndex};

use super::matrix::Expansion;
use super::pairing::Pairing;
use crate::diagnostic::{Diagnostic, Diagnostics, Span};
use crate::file::keys::RawStep;
use crate::limits;
use crate::matrix::{Values, instance_name};
use crate::normalize::comparable;
use crate::syntax::tree::Node;

/// Finds steps and their instances by name.
pub(super) struct Names<'a> {
    steps: HashMap<Cow<'a, str>, usize>,
    instances: HashMap<String, (usize, usize)>,
    /// For each step: its name, and the lists of matrix keys that its instances have, longest list first.
    matrices: Vec<(&'a str, Vec<Vec<&'a String>>)>,
    pairings: Vec<Pairing<'a>>,
    /// How many names were not found.
    misses: Cell<usize>,
}

/// The maximum number of "did you mean" suggestions. Each search compares all names, and further errors are not shown
/// anyway.
const SUGGESTIONS_MAX: usize = 100;

/// What a name in `from` or `needs` refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    /// All instances of a step.
    Step(usize),
    /// One instance of a matrix step.
    Instance(usize, usize),
}

impl Target {
    pub(super) fn step(self) -> usize {
        match self {
            Self::Step(step) | Self::Instance(step, _) => step,
        }
    }
}

/// A dependency in the file, with its place.
#[derive(Clone, Debug)]
pub(super) struct Link {
    pub(super) target: Target,
    pub(super) span: Span,
}

/// Checks that the names are valid and unique.
pub(super) fn check(steps: &[RawStep], nodes: &[Node], diagnostics: &mut Diagnostics) {
    let mut seen: HashMap<Cow<'_, str>, Span> = HashMap::new();
    for (step, node) in steps.iter().zip(nodes) {
        let span = node.place("name");
        if let Err(message) = limits::name(&step.name) {
            diagnostics.add(Diagnostic::new(message).at(span.clone(), "invalid name"));
        }
        if let Some(first) = seen.insert(comparable(&step.name), span.clone()) {
            let error = Diagnostic::new(format!("two steps are called `{}`", step.name));
            diagnostics.add(error.at(span, "again").at(first, "first here"));
        }
    }
}

impl<'a> Names<'a> {
    pub(super) fn new(steps: &'a [RawStep], expansions: &'a [Expansion]) -> Self {
        let mut exact = HashMap::new();
        let mut matrices = Vec::new();
        for (at, (step, Expansion { instances, .. })) in steps.iter().zip(expansions).enumerate() {
            let mut names: Vec<Vec<_>> = instances.iter().map(|values| values.keys().collect()).collect();
            names.sort_unstable_by(|a, b| b.len().cmp(&a.len()).then_with(|| a.cmp(b)));
            names.dedup();
            matrices.push((step.name.as_str(), names));
            for (which, values) in instances.iter().enumerate().filter(|(_, values)| !values.is_empty()) {
                exact.insert(instance_name(&step.name, values), (at, which));
            }
        }
        // Also index each instance by its normalized name, unless that is another instance's exact name. Such a clash
        // is possible because matrix values are not normalized.
        let mut instances: Vec<_> = exact.iter().map(|(name, at)| (comparable(name).into_owned(), *at)).collect();
        instances.retain(|(name, _)| !exact.contains_key(name));
        instances.sort_unstable_by_key(|(_, at)| Reverse(*at));
        exact.extend(instances);
        let steps = steps.iter().enumerate().map(|(at, step)| (comparable(&step.name), at)).collect();
        let pairings = expansions.iter().map(|expansion| Pairing::new(&expansion.instances)).collect();
        Self { steps, instances: exact, matrices, pairings, misses: Cell::new(0) }
    }

    /// Finds the step that the step `own` names under `key`.
    pub(super) fn find(&self, own: &str, name: &str, key: &str, span: Span) -> Result<Link, Diagnostic> {
        let comparable = comparable(name);
        if let Some(&step) = self.steps.get(&comparable) {
            return Ok(Link { target: Target::Step(step), span });
        }
        if let Some(&(step, instance)) = self.instances.get(name).or_else(|| self.instances.get(&*comparable)) {
            return Ok(Link { target: Target::Instance(step, instance), span });
        }
        let error =
            Diagnostic::new(format!("`{key}` names `{name}`, but there is no such step")).at(span, "unknown step");
        self.misses.set(self.misses.get() + 1);
        if self.misses.get() > SUGGESTIONS_MAX {
            return Err(error);
        }
        // Suggest matrix instances only if the name contains `[`, because comparing thousands of instance names is
        // slow.
        let instances = self.instances.keys().map(String::as_str).filter(|_| name.contains('['));
        let mut known: Vec<_> = self.steps.keys().map(|name| &**name).chain(instances).collect();
        // A step cannot wait for itself.
        known.retain(|other| other.split('[').next() != Some(own));
        known.sort_unstable();
        Err(error.suggest(name, known))
    }

    /// Finds the instance of `parent` whose matrix values are all contained in `child`. Failing that, finds the only
    /// instance that agrees with `child` on the keys that they share.
    pub(super) fn same_values(&self, parent: usize, child: &Values) -> Option<usize> {
        let (name, lists) = &self.matrices[parent];
        let contained = lists.iter().find_map(|keys| {
            let values: Option<Values> = keys.iter().map(|&key| Some((key.clone(), child.get(key)?.clone()))).collect();
            self.instances.get(&instance_name(name, &values?)).map(|(_, instance)| *instance)
        });
        contained.or_else(|| self.pairings[parent].only(child))
    }
}

/// Orders steps so that each comes after those it waits for, and keeps the file order otherwise. If there are cycles,
/// adds an error for each and returns `None`.
pub(super) fn order(steps: &[RawStep], links: &[Vec<Link>], diagnostics: &mut Diagnostics) -> Option<Vec<usize>> {
    let mut graph = DiGraph::<(), Span>::new();
    let nodes: Vec<NodeIndex> = steps.iter().map(|_| graph.add_node(())).collect();
    for (step, links) in links.iter().enumerate() {
        for link in links {
            graph.update_edge(nodes[step], nodes[link.target.step()], link.span.clone());
        }
    }
    let mut acyclic = true;
    // Not Tarjan's algorithm: petgraph's version recurses, and a chain of 10,000 steps would overflow the stack.
    for component in kosaraju_scc(&graph) {
        let lone = component.len() == 1 && !graph.contains_edge(component[0], component[0]);
        if !lone {
            acyclic = false;
            diagnostics.add(cycle_error(steps, &graph, &component));
        }
    }
    acyclic.then(|| sort(&graph))
}

/// Sorts the steps topologically with Kahn's algorithm. Among the ready steps, it always takes the first one in the
/// file.
fn sort(graph: &DiGraph<(), Span>) -> Vec<usize> {
    let mut waiting: Vec<usize> =
        graph.node_indices().map(|step| graph.neighbors_directed(step, Outgoing).count()).collect();
    let mut ready: BinaryHeap<_> = (0..waiting.len()).filter(|&step| waiting[step] == 0).map(Reverse).collect();
    let mut order = Vec::with_capacity(waiting.len());
    while let Some(Reverse(step)) = ready.pop() {
        order.push(step);
        for child in graph.neighbors_directed(NodeIndex::new(step), Incoming) {
            waiting[child.index()] -= 1;
            if waiting[child.index()] == 0 {
                ready.push(Reverse(child.index()));
            }
        }
    }
    order
}

/// Builds the error for a dependency cycle in a strongly connected component. The cycle is shown as `a → b → a`, where
/// `→` means "waits for", starting at the step that comes first in the file.
fn cycle_error(steps: &[RawStep], graph: &DiGraph<(), Span>, component: &[NodeIndex]) -> Diagnostic {
    let path = shortest_cycle(graph, component);
    let name = |step: NodeIndex| steps[step.index()].name.as_str();
    let names: Vec<_> = path.iter().map(|&step| name(step)).collect();
    let mut error = Diagnostic::new(format!("steps wait for each other: {}", names.join(" → ")));
    // Label at most eight dependencies, because more labels would clutter the source excerpt.
    for pair in path.windows(2).take(8) {
        if let Some(edge) = graph.find_edge(pair[0], pair[1]) {
            let label = format!("`{}` waits for `{}`", name(pair[0]), name(pair[1]));
            error = error.at(graph[edge].clone(), label);
        }
    }
    error
}

/// The shortest path from the first step of a strongly connected component back to itself. There is always one.
fn shortest_cycle(graph: &DiGraph<(), Span>, component: &[NodeIndex]) -> Vec<NodeIndex> {
    let within: HashSet<_> = component.iter().copied().collect();
    let start = component.iter().copied().min().expect("a component has a node");
    let mut came_from = HashMap::new();
    let mut queue = VecDeque::from([start]);
    'search: while let Some(at) = queue.pop_front() {
        let mut next: Vec<_> = graph.neighbors(at).filter(|step| within.contains(step)).collect();
        next.sort_unstable();
        for step in next {
            if step == start {
                came_from.insert(start, at);
                break 'search;
            }
            came_from.entry(step).or_insert_with(|| {
                queue.push_back(step);
                at
            });
        }
    }
    let mut path = vec![start];
    let mut at = start;
    while let Some(&before) = came_from.get(&at) {
        path.push(before);
        at = before;
        if at == start {
            break;
        }
    }
    path.reverse();
    path
}
