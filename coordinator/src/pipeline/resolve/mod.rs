//! Resolves the keys of a file to a [`Pipeline`]: merges defaults and environments, expands matrices, finds steps by
//! name, renders templates, and checks the limits of every value.
//!
//! 1. [`matrix`] expands a step to its instances;
//! 2. [`names`] finds the steps that `from` and `needs` name, and orders all steps;
//! 3. [`step`] resolves one step: its parent, [`spec`] what runs, [`waiting`] how it waits and is retried;
//! 4. [`template`] renders `${{ … }}` in their texts.

mod cache;
mod matrix;
mod names;
mod spec;
mod step;
mod template;
mod waiting;

use std::collections::HashMap;

use longshore_protocol::StepName;

use super::diagnostic::{Diagnostic, Diagnostics};
use super::file::keys::{RawEnv, RawPipeline, RawStep};
use super::file::tree::Node;
use super::limits::{self, EDGES_MAX, STEPS_MAX, TEXT_BYTES_MAX};
use super::model::{Pipeline, PlannedStep};
use matrix::Values;
use names::{Link, Names, Target};
use step::{Links, Resolver};
use template::Templates;

/// `None` only after an error was added. With a pipeline, there may be errors as well.
pub(super) fn resolve(raw: &RawPipeline, root: &Node, text: &str, diagnostics: &mut Diagnostics) -> Option<Pipeline> {
    if let Err(message) = limits::name(&raw.name) {
        diagnostics.add(Diagnostic::new(message).at(root.place("name"), "invalid name"));
    }
    if raw.steps.is_empty() {
        diagnostics.add(Diagnostic::new("a pipeline needs at least one step").at(root.place("steps"), "no steps"));
        return None;
    }
    let nodes = root.get("steps")?.items();
    names::check(&raw.steps, nodes, diagnostics);
    let instances = expand(&raw.steps, nodes, root, diagnostics)?;
    let names = Names::new(&raw.steps, &instances);
    let links: Vec<Links> =
        raw.steps.iter().zip(nodes).map(|(step, node)| links(step, node, &names, diagnostics)).collect();
    let edges: Vec<Vec<Link>> =
        links.iter().map(|links| links.parent.iter().chain(&links.needs).cloned().collect()).collect();
    let order = names::order(&raw.steps, &edges, diagnostics);
    check_edges(root, &instances, &edges, diagnostics)?;
    check_text(raw, root, &instances, diagnostics)?;

    let mut resolver =
        Resolver { raw, root, text, names, instances: &instances, templates: Templates::new(), diagnostics };
    // If there are cycles, the steps are still resolved to find their errors, in the order of the file.
    let order = order.unwrap_or_else(|| (0..raw.steps.len()).collect());
    let steps: Vec<PlannedStep> = order.into_iter().flat_map(|at| resolver.step(at, &nodes[at], &links[at])).collect();
    let timeout_ms = resolver.run_timeout();
    check_cache_keys(raw, &steps, nodes, resolver.diagnostics);
    Some(Pipeline { name: raw.name.clone(), timeout_ms: timeout_ms?, no_cache: false, steps })
}

/// The instances of every step; none for a step with an invalid matrix. `None` if there are too many.
fn expand(steps: &[RawStep], nodes: &[Node], root: &Node, diagnostics: &mut Diagnostics) -> Option<Vec<Vec<Values>>> {
    let mut count = 0;
    let mut all = Vec::with_capacity(steps.len());
    for (step, node) in steps.iter().zip(nodes) {
        let instances = matrix::expand(step, node, diagnostics).unwrap_or_default();
        count += instances.len();
        if count > STEPS_MAX {
            let error = Diagnostic::new(format!("the matrices expand to more than {STEPS_MAX} steps"));
            diagnostics.add(error.at(node.place("name"), "with this step").at(root.place("steps"), "from here"));
            return None;
        }
        all.push(instances);
    }
    Some(all)
}

fn links(step: &RawStep, node: &Node, names: &Names<'_>, diagnostics: &mut Diagnostics) -> Links {
    let mut find = |name: &str, key: &str, span| {
        names.find(name, key, span).map_err(|error| diagnostics.add(error.may_follow())).ok()
    };
    let parent = step.from.as_deref().and_then(|from| find(from, "from", node.place("from")));
    let places = node.get("needs").map(Node::items).unwrap_or_default();
    let needs = step.needs.iter().zip(places).filter_map(|(name, place)| find(name, "needs", place.head())).collect();
    Links { parent, needs }
}

/// Checks the number of dependencies between instances before they are created.
fn check_edges(
    root: &Node,
    instances: &[Vec<Values>],
    edges: &[Vec<Link>],
    diagnostics: &mut Diagnostics,
) -> Option<()> {
    let width = |link: &Link| match link.target {
        Target::Step(step) => instances[step].len(),
        Target::Instance(..) => 1,
    };
    let count: usize =
        edges.iter().zip(instances).map(|(links, own)| own.len() * links.iter().map(width).sum::<usize>()).sum();
    if count <= EDGES_MAX {
        return Some(());
    }
    let error = Diagnostic::new(format!("the steps have {count} dependencies, the limit is {EDGES_MAX}"));
    let hint = "add a step that needs all instances of one matrix, and let the other matrix need only that step";
    diagnostics.add(error.at(root.place("steps"), "in these steps").hint(hint));
    None
}

/// Checks the size of all texts before they are copied to the instances.
fn check_text(raw: &RawPipeline, root: &Node, instances: &[Vec<Values>], diagnostics: &mut Diagnostics) -> Option<()> {
    let of_env = |env: &RawEnv| env.iter().map(|(name, value)| name.len() + value.0.len()).sum::<usize>();
    let shared = of_env(&raw.env) + of_env(&raw.defaults.env);
    let of_step = |step: &RawStep| {
        let command = step.command.iter().flatten().map(|word| word.0.len()).sum::<usize>();
        shared + of_env(&step.env) + step.run.as_ref().map_or(0, String::len) + command
    };
    let bytes: usize = raw.steps.iter().zip(instances).map(|(step, own)| own.len() * of_step(step)).sum();
    if bytes <= TEXT_BYTES_MAX {
        return Some(());
    }
    let message = format!("scripts and environments have {bytes} bytes after expansion, the limit is {TEXT_BYTES_MAX}");
    let error = Diagnostic::new(message).at(root.place("steps"), "in these steps");
    diagnostics.add(error.hint("put long scripts into files of the `sources`"));
    None
}

/// Rejects steps with the same cache key. The key stands for the sources too, so each step could get the other's files.
fn check_cache_keys(raw: &RawPipeline, steps: &[PlannedStep], nodes: &[Node], diagnostics: &mut Diagnostics) {
    let mut seen: HashMap<&str, &StepName> = HashMap::new();
    for step in steps {
        let Some(key) = step.cache_key.as_deref() else { continue };
        let Some(first) = seen.insert(key, &step.name) else { continue };
        let base = step.name.as_str().split('[').next().unwrap_or_default();
        let node = raw.steps.iter().position(|raw| raw.name == base).and_then(|at| nodes.get(at));
        let span = node.map_or(0..0, |node| node.get("cache").map_or(node.head(), |cache| cache.place("key")));
        let error = Diagnostic::new(format!("`{first}` and `{}` have the same cache key `{key}`", step.name));
        let error = error.at(span, "each could get the other's files");
        let in_matrix = step.name.as_str().contains('[');
        diagnostics.add(if in_matrix {
            error.hint("add the matrix's values to the key, for example `${{ matrix.NAME }}`")
        } else {
            error
        });
        // The other instances of a matrix would have the same error.
        break;
    }
}
