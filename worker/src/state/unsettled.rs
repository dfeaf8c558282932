//! How much the values of unsettled results add to each heartbeat, `hello` and `records` (P9).
//!
//! The broker refuses a message above 16 MiB, and results that the coordinator never hears of are never settled. So the
//! worker claims no job while there are too many.

use longshore_protocol::event::Phase;
use longshore_protocol::process::watch;

/// Leaves room for the values of the steps that still run.
const BYTES_MAX: usize = 4 * 1024 * 1024;

/// The size of those values, as JSON.
#[derive(Default)]
pub(crate) struct UnsettledValues(watch::Sender<usize>);

impl UnsettledValues {
    /// A record has reached this phase.
    pub(super) fn add(&self, phase: &Phase) {
        if let Some(bytes) = bytes_of(phase) {
            self.0.send_modify(|sum| *sum += bytes);
        }
    }

    /// A record in this phase is forgotten.
    pub(super) fn remove(&self, phase: &Phase) {
        if let Some(bytes) = bytes_of(phase) {
            self.0.send_modify(|sum| *sum = sum.saturating_sub(bytes));
        }
    }

    pub(crate) fn are_too_many(&self) -> bool {
        *self.0.borrow() > BYTES_MAX
    }

    /// Waits until no job may be claimed.
    pub(crate) async fn too_many(&self) {
        // Cannot fail: `self` is the sender.
        let _ = self.0.subscribe().wait_for(|sum| *sum > BYTES_MAX).await;
    }

    /// Waits until jobs may be claimed.
    pub(crate) async fn few_enough(&self) {
        let _ = self.0.subscribe().wait_for(|sum| *sum <= BYTES_MAX).await;
    }
}

/// `None` without values.
fn bytes_of(phase: &Phase) -> Option<usize> {
    let Phase::Finished(finished) = phase else { return None };
    let outputs = finished.result.outputs.as_ref().filter(|outputs| !outputs.values.is_empty())?;
    serde_json::to_vec(&outputs.values).ok().map(|json| json.len())
}
