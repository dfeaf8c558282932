//! Resolves the keys of a file to a [`Pipeline`]: merges defaults and environments, expands matrices, finds steps by
//! name, renders templates, and checks the limits of every value.
//!
//! 1. [`parameters`] reads the submitter's values. [`template`] uses them to render each `${{ … }}`, unless the
//!    expression must wait and is [`deferrable`].
//! 2. [`matrix`] reads a step's matrix with its [`cases`]. [`expand`] combines it with the parent's matrix, using
//!    [`pairing`].
//! 3. [`links`] finds each step's dependencies. [`names`] looks them up, and also orders all steps.
//! 4. [`step`] resolves each instance with a [`resolver`]: [`images`], [`spec`] (what runs), [`features`], [`results`]
//!    of other steps and its [`condition`], [`waiting`] (and retries), [`cache`], [`rows`].

pub(crate) mod cache;
mod cases;
mod condition;
mod deferrable;
mod errors;
mod expand;
mod features;
mod images;
mod links;
mod matrix;
mod misplaced;
mod names;
mod pairing;
mod parameters;
mod push;
mod resolver;
mod results;
mod rows;
mod spec;
mod step;
mod template;
mod waiting;

use std::collections::{BTreeMap, HashMap, HashSet};

use longshore_protocol::StepName;

use super::deferred::Deferred;
use super::diagnostic::{Diagnostic, Diagnostics};
use super::file::keys::{RawEnv, RawPipeline, RawStep};
use super::limits::{self, EDGES_MAX, TEXT_BYTES_MAX};
use super::model::{Pipeline, PlannedStep};
use super::submission::Submission;
use super::syntax::tree::Node;
use super::triggers::{self, untrusted};
use links::Links;
use matrix::{Expansion, MatrixReader};
use names::{Link, Names, Target};
use resolver::Resolver;
use template::Templates;

/// Resolves a parsed file to a pipeline. Returns `None` only after reporting an error. Errors may also have been
/// reported when a pipeline is returned.
pub(super) fn resolve(
    submission: &Submission,
    raw: &RawPipeline,
    root: &Node,
    text: &str,
    diagnostics: &mut Diagnostics,
) -> Option<Pipeline> {
    if let Err(message) = limits::name(&raw.name) {
        diagnostics.add(Diagnostic::new(message).at(root.place("name"), "invalid name"));
    }
    if raw.steps.is_empty() {
        diagnostics.add(Diagnostic::new("a pipeline needs at least one step").at(root.place("steps"), "no steps"));
        return None;
    }
    let nodes = root.get("steps")?.items();
    names::check(&raw.steps, nodes, diagnostics);
    if triggers::read::triggers(raw, root, diagnostics).is_some() {
        untrusted::check(root, |part, value| errors::place_of(part, Some(value), text), diagnostics);
    }
    let parameters = parameters::values(submission, raw, root, diagnostics)?;
    let templates = Templates::new(submission, &raw.name, parameters);
    let reader = MatrixReader { templates: &templates, text, errors: Vec::new() };
    let expansions = &expand::expand(&raw.steps, root, reader, diagnostics)?;
    let names = Names::new(&raw.steps, expansions);
    let links = links::of_steps(&raw.steps, root, text, &names, diagnostics);
    let edges: Vec<Vec<Link>> = links.iter().map(|links| links.all().cloned().collect()).collect();
    let order = names::order(&raw.steps, &edges, diagnostics);
    check_edges(root, expansions, &names, &links, diagnostics)?;
    check_text(raw, root, expansions, diagnostics)?;

    let named = links.iter().flat_map(|links| &links.named).filter(|named| !named.reference.is_outcome);
    let read: HashSet<usize> = named.map(|named| named.link.target.step()).collect();
    let builds = &images::named_builds(raw, root, diagnostics);
    let computed = Vec::new();
    let deferred = Deferred::default();
    let mut resolver = Resolver {
        raw,
        root,
        text,
        names,
        expansions,
        builds,
        templates,
        diagnostics,
        computed,
        cases: &cases::NO_CASES,
        deferred,
        has_rows: false,
        head: None,
        heads: HashMap::new(),
        text_bytes: 0,
    };
    // If there are cycles, the steps are still resolved to find their errors, in the order of the file.
    let order = order.unwrap_or_else(|| (0..raw.steps.len()).collect());
    let with_rows = rows::with_rows(nodes, &links, &order);
    let mut steps: Vec<PlannedStep> = Vec::new();
    for at in order {
        resolver.has_rows = with_rows[at];
        steps.extend(resolver.step(at, &nodes[at], &links[at], read.contains(&at)));
        check_text_bytes(resolver.text_bytes, root, resolver.diagnostics)?;
    }
    // Run this check only if there are no errors so far. Steps with errors are missing from `steps`, so it would
    // wrongly report missing dependencies.
    if resolver.diagnostics.is_empty() {
        rows::complete(&mut steps, raw, nodes, &links, resolver.diagnostics);
    }
    let timeout_ms = resolver.run_timeout();
    let concurrency = resolver.run_group();
    check_cache_keys(raw, &steps, nodes, resolver.diagnostics);
    check_text_bytes(steps.iter().map(PlannedStep::text_bytes).sum(), root, resolver.diagnostics)?;
    Some(Pipeline {
        name: raw.name.clone(),
        labels: BTreeMap::new(),
        timeout_ms: timeout_ms?,
        no_cache: false,
        concurrency: concurrency?,
        steps,
    })
}

/// Checks that the expanded matrices will not exceed the limit on dependencies, before their instances are created.
fn check_edges(
    root: &Node,
    expansions: &[Expansion],
    names: &Names<'_>,
    links: &[Links],
    diagnostics: &mut Diagnostics,
) -> Option<()> {
    let width = |link: &Link| match link.target {
        Target::Step(step) => expansions[step].instances.len(),
        Target::Instance(..) => 1,
    };
    let of_step = |(links, Expansion { instances, .. }): (&Links, &Expansion)| {
        let is_one = |link: &Link| instances.iter().all(|own| names.same_values(link.target.step(), own).is_some());
        let paired = links.paired().map(|link| if is_one(link) { 1 } else { width(link) });
        instances.len() * links.needs.iter().map(width).chain(paired).sum::<usize>()
    };
    let count: usize = links.iter().zip(expansions).map(of_step).sum();
    if count <= EDGES_MAX {
        return Some(());
    }
    let error = Diagnostic::new(format!("the steps have {count} dependencies, the limit is {EDGES_MAX}"));
    let hint = "add a step that needs all instances of one matrix, and let the other matrix need only that step";
    diagnostics.add(error.at(root.place("steps"), "in these steps").hint(hint));
    None
}

/// Checks that the steps' text will not exceed the total size limit, before it is copied to every matrix instance.
fn check_text(raw: &RawPipeline, root: &Node, expansions: &[Expansion], diagnostics: &mut Diagnostics) -> Option<()> {
    let of_env = |env: &RawEnv| env.iter().map(|(name, value)| name.len() + value.0.len()).sum::<usize>();
    let shared = of_env(&raw.env) + of_env(&raw.defaults.env);
    let of_step = |step: &RawStep| {
        let command = step.command.iter().flatten().map(|word| word.0.len()).sum::<usize>();
        shared + of_env(&step.env) + step.run.as_ref().map_or(0, String::len) + command
    };
    let bytes: usize = raw.steps.iter().zip(expansions).map(|(step, own)| own.instances.len() * of_step(step)).sum();
    check_text_bytes(bytes, root, diagnostics)
}

fn check_text_bytes(bytes: usize, root: &Node, diagnostics: &mut Diagnostics) -> Option<()> {
    if bytes <= TEXT_BYTES_MAX {
        return Some(());
    }
    let message =
        format!("scripts and environments have at least {bytes} bytes after expansion, the limit is {TEXT_BYTES_MAX}");
    let error = Diagnostic::new(message).at(root.place("steps"), "in these steps");
    diagnostics.add(error.hint("put long scripts into files of the `sources`"));
    None
}

/// Rejects two steps with the same `cache.key`. An explicit key is used instead of the hash of the source files, so one
/// step could get the other's cached files.
fn check_cache_keys(raw: &RawPipeline, steps: &[PlannedStep], nodes: &[Node], diagnostics: &mut Diagnostics) {
    let mut seen: HashMap<&str, &StepName> = HashMap::new();
    for step in steps {
        let Some(key) = step.cache_key.as_deref() else { continue };
        let Some(first) = seen.insert(key, &step.name) else { continue };
        let base = step.name.base();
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
        // Stop after the first error, because the other instances of a matrix would repeat it.
        break;
    }
}
