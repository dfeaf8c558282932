//! Remembers why containers could not be reused within their fork. Each entry explains why one later sibling needs a
//! new container.

use std::collections::VecDeque;

use longshore_protocol::reuse::ContainerUse;
use parking_lot::Mutex;

use super::fork::Fork;

/// An active fork has about one entry per slot. Any further entries belong to forks that have ended.
const LOSSES_MAX: usize = 256;

/// Oldest first.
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

    /// Why a sibling finds no container. `None` if none was lost: all are in use, or there never was one.
    pub(crate) fn take(&self, fork: &Fork) -> Option<ContainerUse> {
        let mut losses = self.0.lock();
        let oldest = losses.iter().position(|(other, _)| other == fork)?;
        losses.remove(oldest).map(|(_, why)| why)
    }
}
