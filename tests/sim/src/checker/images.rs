//! Checks that an image name resolves to the same content for all steps of a run (P24).

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::{Entry, JournaledBase};
use longshore_protocol::{ImageHash, RunId};

use super::{Checker, Key};

#[derive(Default)]
pub(super) struct Pins {
    /// The runs that have asked a worker to resolve their image.
    asked: BTreeSet<RunId>,
    /// For each attempt that starts from the image: the image content that its run had resolved when the attempt began,
    /// if any.
    of_attempt: BTreeMap<Key, Option<ImageHash>>,
    /// The runs whose resolved image has been used by an attempt.
    used: BTreeSet<RunId>,
}

impl Checker<'_> {
    pub(super) fn check_images(&mut self, seq: u64, entry: &Entry) {
        match entry {
            Entry::ImageResolved { run, found, row: None, .. } => {
                self.pins.asked.insert(*run);
                if self.images.remove(run).is_some() && found.is_some() {
                    self.violated(format!("#{seq} {run} resolves its image twice (P24)"));
                }
                if self.pins.used.contains(run) {
                    self.violated(format!("#{seq} {run} gives up an image that it has used (P24)"));
                }
                self.images.extend(found.clone().map(|found| (*run, found)));
            }
            Entry::Dispatched { run, execution, attempt, base: JournaledBase::Image { .. }, .. }
            | Entry::Followed { run, execution, attempt, .. }
                if self.pins.asked.contains(run) && self.steps[execution].1.from.is_none() =>
            {
                self.pins.of_attempt.insert((*execution, *attempt), self.images.get(run).map(|found| found.image));
            }
            Entry::Started { run, execution, attempt, .. } => self.used_image(seq, *run, (*execution, *attempt), None),
            Entry::Ended { run, execution, attempt, .. } | Entry::Reused { run, execution, attempt, .. } => {
                let key = (*execution, *attempt);
                let result = self.attempts[&key].result().filter(|result| result.outcome.is_passed());
                if let Some(reported) = result.and_then(|result| result.image) {
                    self.used_image(seq, *run, key, Some(reported));
                }
            }
            _ => {}
        }
    }

    fn used_image(&mut self, seq: u64, run: RunId, key: Key, reported: Option<ImageHash>) {
        let Some(&pinned) = self.pins.of_attempt.get(&key) else { return };
        let of_run = self.images.get(&run).map(|found| found.image);
        if pinned.is_none() || pinned != of_run || reported.or(pinned) != pinned {
            self.violated(format!("#{seq} {key:?} got {pinned:?} and reports {reported:?}, not {of_run:?} (P24)"));
        }
        self.pins.used.insert(run);
    }
}
