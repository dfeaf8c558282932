//! Collects warnings for the user while an operation runs.

use std::sync::Arc;

use parking_lot::Mutex;

/// More than anybody reads.
const WARNINGS_MAX: usize = 20;

/// The warnings of one request, each once.
#[derive(Clone, Debug, Default)]
pub struct Warnings(Arc<Mutex<Vec<String>>>);

impl Warnings {
    pub fn add(&self, warning: String) {
        let mut all = self.0.lock();
        if all.len() < WARNINGS_MAX && !all.contains(&warning) {
            all.push(warning);
        }
    }

    pub fn all(&self) -> Vec<String> {
        self.0.lock().clone()
    }
}
