//! `extends`: a step inherits the keys of another step, or of a mapping under an `x-` key. Each value keeps its
//! original source location.

use std::collections::{HashMap, HashSet};
use std::mem;

use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::syntax::tree::{ALIASED_BYTES_MAX, Entry, Node, Value};

/// The prefix of top-level keys that exist only to be used by YAML anchors and `extends`.
pub(super) const SHARED_PREFIX: &str = "x-";

/// The maximum length of a chain of `extends` or of `include`. No reader could follow a longer chain.
pub(super) const CHAIN_MAX: usize = 10;

/// Mappings that are merged key by key.
const MERGED: [&str; 3] = ["defaults", "env", "resources"];

/// Pairs of mutually exclusive keys. A step that sets either key of a pair inherits neither of them.
const CHOICES: [[&str; 2]; 2] = [["image", "from"], ["run", "command"]];

struct Bases<'a> {
    by_name: HashMap<&'a str, &'a Node>,
    /// The total size of the values that `extends` has copied into steps so far.
    bytes: usize,
}

/// Copies the inherited keys into each step, and removes the `x-` keys. Returns `None` only after reporting an error.
pub(super) fn apply(mut root: Node, diagnostics: &mut Diagnostics) -> Option<Node> {
    let steps = root.get("steps").map_or_default(Node::items);
    let shared = root.entries().iter().filter(|entry| entry.key.starts_with(SHARED_PREFIX));
    let named = steps.iter().filter_map(|step| Some((step.get("name")?.text(), step)));
    let mut bases = Bases { by_name: named.chain(shared.map(|it| (&*it.key, &it.node))).collect(), bytes: 0 };
    let mut whole = Vec::new();
    for (at, step) in steps.iter().enumerate().filter(|(_, step)| step.get("extends").is_some()) {
        let chain = &mut vec![step.get("name").map_or("", Node::text)];
        whole.push((at, bases.extended(step, chain).map_err(|error| diagnostics.add(*error)).ok()?));
    }
    if let Value::Map(entries) = &mut root.value {
        entries.retain(|entry| !entry.key.starts_with(SHARED_PREFIX));
        if let Some(Value::List(steps)) = entries.iter_mut().find(|it| it.key == "steps").map(|it| &mut it.node.value) {
            for (at, step) in whole {
                steps[at] = step;
            }
        }
    }
    Some(root)
}

impl<'a> Bases<'a> {
    /// Merges a mapping with the bases that it extends. A later base overrides an earlier one.
    fn extended(&mut self, own: &'a Node, chain: &mut Vec<&'a str>) -> Result<Node, Box<Diagnostic>> {
        // Values of the wrong type are skipped here, because the schema check reports them.
        let names = own.get("extends").into_iter().flat_map(|names| names.items().iter().chain([names]));
        let mut whole = own.clone();
        for written in names.filter(|name| name.kind() == "a string").rev() {
            let name = written.text();
            let error = |reason: &str| {
                let error = Diagnostic::new(format!("cannot extend `{name}`: {reason}"));
                Box::new(error.at(written.head(), "here").hint(format!("{} → {name}", chain.join(" → "))))
            };
            let Some(base) = self.by_name.get(name).copied().filter(|base| base.is_map()) else {
                let error = error("it is neither a step nor a mapping under a key that begins with `x-`");
                let mut known: Vec<_> = self.by_name.keys().copied().filter(|known| *known != name).collect();
                known.sort_unstable();
                return Err(Box::new(error.suggest(name, known)));
            };
            self.bytes += base.bytes() + whole.bytes();
            if chain.contains(&name) {
                return Err(error("they extend each other"));
            } else if chain.len() > CHAIN_MAX {
                return Err(error(&format!("that is more than {CHAIN_MAX} levels deep")));
            } else if self.bytes > ALIASED_BYTES_MAX {
                return Err(error(&format!("the steps expand to more than {} MiB", ALIASED_BYTES_MAX >> 20)));
            }
            chain.push(name);
            let mut base = self.extended(base, chain)?;
            chain.pop();
            if let Value::Map(entries) = &mut base.value {
                let is_chosen = |pair: &[&str; 2]| pair.iter().any(|key| whole.get(key).is_some());
                let replaced: Vec<&str> = CHOICES
                    .into_iter()
                    .filter(is_chosen)
                    .flatten()
                    .chain(["name"])
                    .chain(whole.get("command").map(|_| "shell"))
                    .collect();
                entries.retain(|entry| !replaced.contains(&&*entry.key));
            }
            whole = overlaid(base, whole);
        }
        Ok(whole)
    }
}

/// Merges two mappings, with `own` overriding `base`. The `steps` of `own` are appended to those of `base`.
pub(super) fn overlaid(base: Node, own: Node) -> Node {
    merge(base, own, false)
}

/// Merges `base` into `own`. In a flat mapping such as `env`, the user chooses the keys and their order matters, so the
/// base's keys come first.
fn merge(base: Node, mut own: Node, is_flat: bool) -> Node {
    let (Value::Map(mut others), Value::Map(entries)) = (base.value, &mut own.value) else { return own };
    let keys: HashSet<String> = entries.iter().map(|entry| entry.key.clone()).collect();
    let both = others.extract_if(.., |other| keys.contains(&other.key));
    let mut both: HashMap<String, Node> = both.map(|other| (other.key, other.node)).collect();
    for Entry { key, node, .. } in entries.iter_mut().filter(|_| !is_flat) {
        match (both.remove(key), &mut node.value) {
            (Some(other), _) if MERGED.contains(&&**key) => {
                let own =
                    Node { span: node.span.clone(), value: mem::replace(&mut node.value, Value::List(Vec::new())) };
                *node = merge(other, own, key != "defaults");
            }
            (Some(Node { value: Value::List(first), .. }), Value::List(steps)) if key == "steps" => {
                steps.splice(..0, first);
            }
            _ => {}
        }
    }
    // Put inherited keys first only in flat mappings such as `env`. Elsewhere the mapping's own keys stay first,
    // because errors about the whole mapping point at its first key.
    let at = if is_flat { 0 } else { entries.len() };
    entries.splice(at..at, others);
    own
}
