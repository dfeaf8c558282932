//! Hands the saved views of a run's first step to those who watch it. A sandbox is a run with one step, so the leader
//! learns that a sandbox has started or ended without reading the store.

use std::collections::HashMap;
use std::sync::Arc;

use longshore_core::view::StepView;
use longshore_protocol::RunId;
use longshore_protocol::process::watch;
use longshore_storage::store::batch::StepRow;
use parking_lot::Mutex;

/// The step's newest saved view. `None` if no view was saved since the step has had subscribers.
pub type SavedStep = Option<Arc<StepView>>;

/// The watched runs.
#[derive(Debug, Default)]
pub struct StepFeed(Mutex<HashMap<RunId, watch::Sender<SavedStep>>>);

impl StepFeed {
    /// Subscribes to a run's first step. A subscription must end with the leader's term, because it misses what other
    /// leaders save.
    pub fn subscribe(&self, run: RunId) -> watch::Receiver<SavedStep> {
        let mut runs = self.0.lock();
        // Drop the entries without subscribers only when the map is full, and then make room for as many new ones as
        // have stayed, so that the scans cost a constant time for each subscription.
        if runs.len() == runs.capacity() {
            runs.retain(|_, sender| !sender.is_closed());
            let stayed = runs.len();
            runs.reserve(stayed);
        }
        let sender = runs.entry(run).or_default();
        if sender.is_closed() {
            sender.send_replace(None);
        }
        sender.subscribe()
    }

    /// Called after the transaction that has saved these views.
    pub(crate) fn saved(&self, steps: &[StepRow]) {
        let runs = self.0.lock();
        for step in steps.iter().filter(|step| step.index == 0) {
            if let Some(sender) = runs.get(&step.run) {
                sender.send_replace(Some(Arc::new(step.view.clone())));
            }
        }
    }
}
