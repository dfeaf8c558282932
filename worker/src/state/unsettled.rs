//! Limits the size of the output values in results that the coordinator has not acknowledged (settled) yet. These
//! values are repeated in every heartbeat, `hello` and `records` message (P9).
//!
//! The broker refuses a message above 16 MiB, and results that the coordinator never hears of are never settled. So the
//! worker claims no job while these values are too large in total, and a step that has ended waits until there is room
//! for its values.

use std::collections::BTreeMap;

use longshore_protocol::event::Phase;
use longshore_protocol::process::watch;

/// The maximum total size of the output values in results that the coordinator has not acknowledged. This is half of
/// the broker's maximum message size. The values of one step are less than a MiB, even if JSON must escape them all.
const BYTES_MAX: usize = 8 * 1024 * 1024;

/// The worker takes no new jobs while the unacknowledged output values exceed this size. That leaves room for the
/// values of steps that are still running, so those steps seldom have to wait.
const CLAIMING_BYTES_MAX: usize = BYTES_MAX / 2;

/// The total JSON size of the output values in results that the coordinator has not acknowledged yet.
#[derive(Default)]
pub(crate) struct UnsettledValues(watch::Sender<usize>);

/// A reservation for the output values of a result that has not been recorded yet. The values count towards the size
/// limit until the reservation is dropped.
pub(crate) struct ValuesRoom {
    sum: watch::Sender<usize>,
    bytes: usize,
}

impl Drop for ValuesRoom {
    fn drop(&mut self) {
        self.sum.send_modify(|sum| *sum = sum.saturating_sub(self.bytes));
    }
}

impl UnsettledValues {
    /// Waits until these values fit within the limit, and reserves room for them. Returns `None` if there are no
    /// values.
    pub(crate) async fn room_for(&self, values: &BTreeMap<String, String>) -> Option<ValuesRoom> {
        let bytes = json_bytes(values)?;
        let mut sum = self.0.subscribe();
        let take = |sum: &mut usize| {
            let fits = *sum + bytes <= BYTES_MAX;
            *sum += if fits { bytes } else { 0 };
            fits
        };
        while !self.0.send_if_modified(take) {
            let _ = sum.changed().await; // cannot fail: `self` is the sender
        }
        Some(ValuesRoom { sum: self.0.clone(), bytes })
    }

    /// Adds an attempt's output values to the total, if `phase` says that the attempt has finished.
    pub(super) fn add(&self, phase: &Phase) {
        if let Some(bytes) = bytes_of(phase) {
            self.0.send_modify(|sum| *sum += bytes);
        }
    }

    /// Subtracts an attempt's output values from the total when the attempt's record is deleted.
    pub(super) fn remove(&self, phase: &Phase) {
        if let Some(bytes) = bytes_of(phase) {
            self.0.send_modify(|sum| *sum = sum.saturating_sub(bytes));
        }
    }

    pub(crate) fn are_too_many(&self) -> bool {
        *self.0.borrow() > CLAIMING_BYTES_MAX
    }

    /// Waits until the output values that the coordinator has not acknowledged are so large that the worker must stop
    /// taking jobs.
    pub(crate) async fn too_many(&self) {
        // Waiting cannot fail, because `self` is the channel's sender.
        let _ = self.0.subscribe().wait_for(|sum| *sum > CLAIMING_BYTES_MAX).await;
    }

    /// Waits until the output values that the coordinator has not acknowledged are small enough for the worker to take
    /// jobs again.
    pub(crate) async fn few_enough(&self) {
        let _ = self.0.subscribe().wait_for(|sum| *sum <= CLAIMING_BYTES_MAX).await;
    }
}

/// The JSON size of a finished attempt's output values, or `None` if there are none.
fn bytes_of(phase: &Phase) -> Option<usize> {
    let Phase::Finished(finished) = phase else { return None };
    json_bytes(&finished.result.outputs.as_ref()?.values)
}

fn json_bytes(values: &BTreeMap<String, String>) -> Option<usize> {
    (!values.is_empty()).then(|| serde_json::to_vec(values).expect("a map of texts is JSON").len())
}
