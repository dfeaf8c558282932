//! The images that this worker has built again for runs with `--no-cache`: once for each run, not for each step.

use std::collections::VecDeque;
use std::sync::Arc;

use longshore_protocol::RunId;
use parking_lot::Mutex;

/// An older one is only built once more.
const REMEMBERED_MAX: usize = 1024;

type Build = (RunId, String, Arc<tokio::sync::Mutex<bool>>);

/// Oldest first.
#[derive(Default)]
pub(crate) struct Rebuilt(Mutex<VecDeque<Build>>);

impl Rebuilt {
    /// Whether the image is built for this run. Locked while it is built.
    pub(crate) fn turn(&self, run: RunId, reference: &str) -> Arc<tokio::sync::Mutex<bool>> {
        let mut all = self.0.lock();
        if let Some((.., turn)) = all.iter().find(|(of, image, _)| *of == run && image == reference) {
            return Arc::clone(turn);
        }
        if all.len() == REMEMBERED_MAX {
            all.pop_front();
        }
        let turn = Arc::default();
        all.push_back((run, reference.to_owned(), Arc::clone(&turn)));
        turn
    }
}
