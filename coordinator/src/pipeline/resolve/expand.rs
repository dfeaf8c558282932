//! The instances of every step: those of its own matrix, joined with those of its parent.

use std::collections::HashMap;

use super::matrix::{Expansion, MatrixReader};
use crate::pipeline::diagnostic::{Diagnostic, Diagnostics};
use crate::pipeline::file::keys::RawStep;
use crate::pipeline::file::tree::Node;
use crate::pipeline::limits::STEPS_MAX;
use crate::pipeline::matrix::Values;
use crate::pipeline::normalize::comparable;

/// In the order of the file. `None` if there are too many.
pub(super) fn expand(
    steps: &[RawStep],
    root: &Node,
    mut reader: MatrixReader<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<Vec<Expansion>> {
    let nodes = root.get("steps")?.items();
    let by_name: HashMap<_, _> = steps.iter().enumerate().map(|(at, step)| (comparable(&step.name), at)).collect();
    let parent_of = |at: usize| by_name.get(&comparable(steps[at].from.as_deref()?)).copied();
    let mut all: Vec<Option<Expansion>> = steps.iter().map(|_| None).collect();
    let (mut count, mut seen) = (0, vec![false; steps.len()]);
    for first in 0..steps.len() {
        // Parents first. A cycle ends at a step that was seen, and gets its error later.
        let chain = std::iter::successors(Some(first), |at| parent_of(*at));
        let chain: Vec<usize> = chain.take_while(|at| !std::mem::replace(&mut seen[*at], true)).collect();
        for at in chain.into_iter().rev() {
            let mut own = reader.expand(&steps[at], &nodes[at], diagnostics);
            if let Some(parent) = parent_of(at).and_then(|parent| all[parent].as_ref()) {
                own.instances = inherit(own.instances, &parent.instances);
            }
            count += own.instances.len();
            if count > STEPS_MAX {
                let error = Diagnostic::new(format!("the matrices expand to more than {STEPS_MAX} steps"));
                diagnostics
                    .add(error.at(nodes[at].place("name"), "with this step").at(root.place("steps"), "from here"));
                return None;
            }
            all[at] = Some(own);
        }
    }
    all.into_iter().collect()
}

/// Each instance becomes one for each of the parent's that agrees with it, with the values that it lacks. One that
/// agrees with none stays, for its error. Stops soon after the limit of steps.
fn inherit(own: Vec<Values>, parents: &[Values]) -> Vec<Values> {
    let mut by_names: HashMap<Vec<String>, HashMap<Vec<&str>, Vec<&Values>>> = HashMap::new();
    let mut all = Vec::new();
    for values in own {
        let shared = |name: &&String| parents.first().is_some_and(|parent| parent.contains_key(*name));
        let names: Vec<String> = values.keys().filter(shared).cloned().collect();
        let wanted: Vec<&str> = names.iter().map(|name| &*values[name]).collect();
        let index = by_names.entry(names.clone()).or_insert_with(|| index(parents, &names));
        let agreeing = index.get(&wanted).map(Vec::as_slice).unwrap_or_default();
        let is_chosen = |parent: &&Values| parent.iter().all(|(name, value)| values.get(name) == Some(value));
        if agreeing.is_empty() || (!values.is_empty() && agreeing.iter().any(is_chosen)) {
            all.push(values.clone());
        } else {
            all.extend(agreeing.iter().map(|parent| (*parent).clone().into_iter().chain(values.clone()).collect()));
        }
        if all.len() > STEPS_MAX {
            break;
        }
    }
    all
}

/// The instances by their values of some names.
fn index<'a>(instances: &'a [Values], names: &[String]) -> HashMap<Vec<&'a str>, Vec<&'a Values>> {
    let mut index: HashMap<_, Vec<_>> = HashMap::new();
    for values in instances {
        if let Some(key) = names.iter().map(|name| values.get(name).map(String::as_str)).collect() {
            index.entry(key).or_default().push(values);
        }
    }
    index
}
