//! Collects warnings for the user while an operation runs.

use std::sync::Arc;

use parking_lot::Mutex;

/// The maximum number of warnings for one request. Further warnings are dropped, because nobody would read them.
const WARNINGS_MAX: usize = 20;

/// The warnings of one request, without duplicates.
#[derive(Clone, Debug, Default)]
pub struct Warnings(Arc<Mutex<Vec<String>>>);

impl Warnings {
    /// Adds a warning, unless it is a duplicate or the list is full.
    pub fn add(&self, warning: String) {
        let mut all = self.0.lock();
        if all.len() < WARNINGS_MAX && !all.contains(&warning) {
            all.push(warning);
        }
    }

    /// The warnings in the order in which they were added.
    pub fn all(&self) -> Vec<String> {
        self.0.lock().clone()
    }
}
