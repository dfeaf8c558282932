//! Remembers why containers could not be reused by sibling steps. Each entry explains why one later sibling needs a new
//! container.

use std::collections::VecDeque;

use longshore_protocol::reuse::ContainerUse;
use parking_lot::Mutex;

use super::fork::Fork;

/// The maximum number of remembered reasons. A group of sibling steps that is still running has about one entry per
/// slot, so any further entries belong to groups that have finished.
const LOSSES_MAX: usize = 256;

/// The reasons why containers could not be reused, each with its group of siblings, oldest first.
#[derive(Default)]
pub(crate) struct Losses(Mutex<VecDeque<(Fork, ContainerUse)>>);

impl Losses {
    pub(crate) fn add(&self, fork: Fork, why: ContainerUse) {
        let mut losses = self.0.lock();
        if losses.len() == LOSSES_MAX {
            losses.pop_front();
        }
        losses.push_back((fork, why));
    }

    pub(crate) fn extend(&self, loss: Option<(Fork, ContainerUse)>) {
        if let Some((fork, why)) = loss {
            self.add(fork, why);
        }
    }

    /// Removes and returns the oldest reason why a container could not be reused within this group of sibling steps.
    /// `None` means that the group's containers are all in use, or that it never had one.
    pub(crate) fn take(&self, fork: &Fork) -> Option<ContainerUse> {
        let mut losses = self.0.lock();
        let oldest = losses.iter().position(|(other, _)| other == fork)?;
        losses.remove(oldest).map(|(_, why)| why)
    }
}
