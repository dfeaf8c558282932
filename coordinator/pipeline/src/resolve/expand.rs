//! Computes the instances of every step by combining its own matrix with its parent's instances.

use std::collections::HashMap;

use super::matrix::{Expansion, MatrixReader};
use super::pairing::Pairing;
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::features::split::PART;
use crate::file::keys::RawStep;
use crate::limits::STEPS_MAX;
use crate::matrix::Values;
use crate::normalize::comparable;
use crate::syntax::tree::Node;

/// Returns the instances of each step in file order, or `None` if there are too many.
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
    let mut count = 0;
    let mut seen = vec![false; steps.len()];
    for first in 0..steps.len() {
        // Expand parents before their children. If the `from` chain has a cycle, the walk stops at the first repeated
        // step, and the cycle is reported later.
        let chain = std::iter::successors(Some(first), |at| parent_of(*at));
        let chain: Vec<usize> = chain.take_while(|at| !std::mem::replace(&mut seen[*at], true)).collect();
        for at in chain.into_iter().rev() {
            let parent = parent_of(at).and_then(|parent| all[parent].as_ref());
            let cases = parent.map_or_default(|parent| parent.cases.clone());
            let parent = Pairing::new(parent.map_or_default(|parent| parent.instances.as_slice()));
            let mut own = reader.expand(&steps[at], &nodes[at], &parent, cases, diagnostics);
            if let Some(split) = &steps[at].split {
                own.instances = parts_of(&own, &parent, split.parts).unwrap_or_else(|error| {
                    diagnostics.add(error.at(nodes[at].place("split"), "cannot be split"));
                    Vec::new()
                });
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

/// Multiplies the finished matrix by the parts, so that no `exclude` can drop a part with its tests.
fn parts_of(matrix: &Expansion, parent: &Pairing<'_>, parts: u16) -> Result<Vec<Values>, Diagnostic> {
    if matrix.computed.is_some() {
        let error = Diagnostic::new("a step with `split` cannot have a computed matrix");
        return Err(error.hint("write the matrix out, or remove `split`"));
    }
    if parent.has_name(PART) {
        let error = Diagnostic::new(format!("a step with `split` cannot inherit the matrix name `{PART}`"));
        return Err(error.hint(format!("start `from` a step that has neither `split` nor `{PART}` in its matrix")));
    }
    if matrix.instances.iter().any(|values| values.contains_key(PART)) {
        let error = Diagnostic::new(format!("`split` adds the name `{PART}`, which the matrix already has"));
        return Err(error.hint("use another name in the matrix"));
    }
    let with_part =
        |values: &Values, part: u16| values.clone().into_iter().chain([(PART.to_owned(), part.to_string())]).collect();
    let all = matrix.instances.iter().flat_map(|values| (1..=parts).map(move |part| with_part(values, part)));
    Ok(all.take(STEPS_MAX + 1).collect())
}
