//! Finds the instances of one step that agree with the values of another.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};

use indexmap::IndexMap;

use crate::limits::STEPS_MAX;
use crate::matrix::Values;

/// For a list of names: the instances by which of them they have, and then by their values of those.
type Index<'a> = IndexMap<Vec<&'a str>, HashMap<Vec<&'a str>, Vec<usize>>>;

/// The instances of a step. With `include`, they need not all have the same names.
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

    /// The instance that agrees with `own`, if they share names and no other does.
    pub(super) fn only(&self, own: &Values) -> Option<usize> {
        if !own.keys().any(|name| self.has_name(name)) {
            return None;
        }
        if let [one] = self.agreeing(own)[..] { Some(one) } else { None }
    }

    /// Each of `own` becomes one for each instance that agrees with it, with the values that it lacks. One that agrees
    /// with none stays, for its error. Stops soon after the limit of steps.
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

    /// Those with the same values for all shared names. If there are none, those that differ only by lacking some.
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
