//! Finds the instances of one step that match the matrix values of another step.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};

use indexmap::IndexMap;

use crate::limits::STEPS_MAX;
use crate::matrix::Values;

/// An index for one list of matrix keys. It groups instances by which of the keys they have, and then by their values
/// for those keys.
type Index<'a> = IndexMap<Vec<&'a str>, HashMap<Vec<&'a str>, Vec<usize>>>;

/// The instances of a step. With `include`, they need not all have the same matrix keys.
pub(super) struct Pairing<'a> {
    instances: &'a [Values],
    names: HashSet<&'a str>,
    indexes: RefCell<HashMap<Vec<&'a str>, Index<'a>>>,
}

impl<'a> Pairing<'a> {
    pub(super) fn new(instances: &'a [Values]) -> Self {
        let names = instances.iter().flat_map(Values::keys).map(String::as_str).collect();
        Self { instances, names, indexes: RefCell::default() }
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    pub(super) fn has_value(&self, name: &str, value: &str) -> bool {
        self.instances.iter().any(|values| values.get(name).is_some_and(|own| own == value))
    }

    /// Returns the only instance that matches the matrix values `own`. `None` unless exactly one instance matches and
    /// it shares a matrix key with `own`.
    pub(super) fn only(&self, own: &Values) -> Option<usize> {
        if !own.keys().any(|name| self.has_name(name)) {
            return None;
        }
        if let [one] = self.agreeing(own)[..] { Some(one) } else { None }
    }

    /// Combines a step's own matrix values with its parent's. Each entry of `own` yields one result for each matching
    /// parent instance, with the values of both. An entry without a match is kept, so that its error is reported later.
    /// Stops soon after the step limit is exceeded.
    pub(super) fn inherit(&self, own: Vec<Values>) -> Vec<Values> {
        let mut all = Vec::new();
        for values in own {
            let agreeing: Vec<_> = self.agreeing(&values).into_iter().map(|at| &self.instances[at]).collect();
            let is_chosen = |parent: &&Values| parent.iter().all(|(name, value)| values.get(name) == Some(value));
            if agreeing.is_empty() || agreeing.iter().any(is_chosen) {
                all.push(values);
            } else {
                all.extend(agreeing.iter().map(|parent| (*parent).clone().into_iter().chain(values.clone()).collect()));
            }
            if all.len() > STEPS_MAX {
                break;
            }
        }
        all
    }

    /// The instances that have the same values as `own` for all shared keys. If there are none, returns the instances
    /// that differ only by lacking some of those keys.
    fn agreeing(&self, own: &Values) -> Vec<usize> {
        let shared: Vec<&'a str> = own.keys().filter_map(|name| self.names.get(name.as_str()).copied()).collect();
        let mut indexes = self.indexes.borrow_mut();
        let index = &*indexes.entry(shared.clone()).or_insert_with(|| self.index(&shared));
        let with = |names: &Vec<&'a str>| {
            let wanted: Vec<&str> = names.iter().map(|name| own[*name].as_str()).collect();
            index.get(names).and_then(|by_values| by_values.get(&wanted)).cloned()
        };
        let mut found = with(&shared).unwrap_or_else(|| index.keys().filter_map(with).flatten().collect());
        found.sort_unstable();
        found
    }

    fn index(&self, names: &[&'a str]) -> Index<'a> {
        let mut index = Index::new();
        for (at, values) in self.instances.iter().enumerate() {
            let (names, values): (Vec<&str>, Vec<&str>) =
                names.iter().filter_map(|name| Some((*name, values.get(*name)?.as_str()))).unzip();
            index.entry(names).or_default().entry(values).or_default().push(at);
        }
        index
    }
}
