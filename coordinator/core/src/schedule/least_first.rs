//! Finds the run or tenant that has received the least slot-time.

use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};

/// A set of keys, ordered by the value that each key had when it was last checked. A value is allowed to grow at any
/// time. When a value shrinks, the caller must call [`lowered`](Self::lowered).
#[derive(Debug)]
pub(super) struct LeastFirst<K, V> {
    order: BTreeSet<(V, K)>,
    /// The last known value of each key. INVARIANT: this has the same keys as `order`.
    values: BTreeMap<K, V>,
}

impl<K, V> Default for LeastFirst<K, V> {
    fn default() -> Self {
        Self { order: BTreeSet::new(), values: BTreeMap::new() }
    }
}

impl<K: Ord + Clone, V: Ord + Copy + Default> LeastFirst<K, V> {
    /// Adds a key, unless it is there.
    pub(super) fn insert(&mut self, key: &K) {
        // Start with the lowest value. The real value is looked up when the key reaches the front of the order.
        if let Entry::Vacant(new) = self.values.entry(key.clone()) {
            new.insert(V::default());
            self.order.insert((V::default(), key.clone()));
        }
    }

    pub(super) fn remove(&mut self, key: &K) {
        if let Some(value) = self.values.remove(key) {
            self.order.remove(&(value, key.clone()));
        }
    }

    /// Called when a key's value was reduced.
    pub(super) fn lowered(&mut self, key: &K) {
        if let Some(value) = self.values.get_mut(key) {
            self.order.remove(&(*value, key.clone()));
            *value = V::default();
            self.order.insert((V::default(), key.clone()));
        }
    }

    /// The key with the least value now. Keys whose values have grown since the last look are moved to their new
    /// places.
    pub(super) fn first(&mut self, value_of: impl Fn(&K) -> V) -> Option<K> {
        loop {
            let (value, key) = self.order.first()?;
            let now = value_of(key);
            if now <= *value {
                return Some(key.clone());
            }
            let (_, key) = self.order.pop_first()?;
            self.values.insert(key.clone(), now);
            self.order.insert((now, key));
        }
    }
}
