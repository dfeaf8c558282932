//! Remembers the images that this worker has built or pulled again, so that it does so once per run and not per step.

use std::collections::VecDeque;
use std::sync::Arc;

use longshore_protocol::RunId;
use parking_lot::Mutex;

/// The maximum number of entries. Forgetting an image only means that it is built or pulled once more.
const REMEMBERED_MAX: usize = 1024;

type Turn = (RunId, String, Arc<tokio::sync::Mutex<bool>>);

/// One entry for each run and image, oldest first.
#[derive(Default)]
pub(crate) struct OncePerRun(Mutex<VecDeque<Turn>>);

impl OncePerRun {
    /// Returns a lock around the flag that says whether this image has been built or pulled for this run. The caller
    /// holds the lock while it works.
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
