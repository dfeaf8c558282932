//! The responses that are cached for conditional requests.

use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;

use reqwest::header::HeaderValue;

/// At least this many of the most recently used responses are kept, and at most twice as many. That is enough for the
/// jobs of all the runs that GitHub lists with one status.
const KEPT_MIN: usize = 1024;

/// The cached responses by path.
#[derive(Default)]
pub(super) struct Responses {
    recent: HashMap<String, Arc<Kept>>,
    /// These are dropped when `recent` is full, unless they have been used by then.
    older: HashMap<String, Arc<Kept>>,
}

/// A response is stored parsed, because we need only a small part of it.
pub(super) struct Kept {
    pub(super) etag: HeaderValue,
    pub(super) value: Box<dyn Any + Send + Sync>,
}

impl Responses {
    pub(super) fn get(&mut self, path: &str) -> Option<Arc<Kept>> {
        if let Some((path, kept)) = self.older.remove_entry(path) {
            self.insert(path, kept);
        }
        self.recent.get(path).cloned()
    }

    pub(super) fn insert(&mut self, path: String, kept: Arc<Kept>) {
        if self.recent.len() >= KEPT_MIN && !self.recent.contains_key(&path) {
            self.older = std::mem::take(&mut self.recent);
        }
        self.older.remove(&path);
        self.recent.insert(path, kept);
    }
}
