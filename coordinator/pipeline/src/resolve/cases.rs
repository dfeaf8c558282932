//! Handles matrix cases, which are named sets of values under one matrix key. An instance stores only its case's name.
//! That name is used to name the instance, to match it with other steps' instances, and to exclude it. Templates can
//! also read the case's values.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::matrix::Values;

/// The values of the cases, by matrix key and then by case name. A long chain of steps inherits them without copying.
#[derive(Clone, Debug, Default)]
pub(super) struct Cases(BTreeMap<String, Arc<BTreeMap<String, Values>>>);

pub(super) static NO_CASES: Cases = Cases(BTreeMap::new());

impl Cases {
    pub(super) fn insert(&mut self, key: &str, cases: BTreeMap<String, Values>) {
        self.0.insert(key.to_owned(), Arc::new(cases));
    }

    /// The values defined by the named matrix cases that this instance uses.
    pub(super) fn of<'a>(&'a self, instance: &'a Values) -> impl Iterator<Item = (&'a String, &'a String)> {
        self.0.iter().filter_map(|(key, cases)| cases.get(instance.get(key)?)).flatten()
    }

    /// The matrix key whose cases define a value called `name`.
    pub(super) fn owner(&self, name: &str) -> Option<&str> {
        let has_it = |cases: &BTreeMap<String, Values>| cases.values().any(|values| values.contains_key(name));
        self.0.iter().find(|(_, cases)| has_it(cases)).map(|(key, _)| key.as_str())
    }
}
