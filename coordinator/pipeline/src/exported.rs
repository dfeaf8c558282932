//! Keeps other runs' sources out of the images that leave the fleet (P36).
//!
//! An image has the layer of each step in its lineage. A file that a later layer replaces is still in the image, and
//! whoever gets the image can read it. So no step of such a lineage may start from another run's sources.

use std::collections::HashSet;

use crate::model::{Parent, Pipeline, SnapshotRule};

impl Pipeline {
    /// For each step, whether its files become part of an image that leaves the fleet. That is the image of a step
    /// with `push`, and that of a step with `snapshot: always`, which people save, tag and push themselves.
    pub fn exported_steps(&self) -> Vec<bool> {
        let mut parents = HashSet::new();
        let mut exported = vec![false; self.steps.len()];
        for (index, step) in self.steps.iter().enumerate().rev() {
            let is_kept = step.snapshot == SnapshotRule::Always;
            exported[index] = is_kept || step.spec.features.push.is_some() || parents.contains(&step.name);
            if exported[index]
                && let Parent::Step(parent) = &step.parent
            {
                parents.insert(parent);
            }
        }
        exported
    }

    /// Marks the sources of the [exported steps](Self::exported_steps), whose content is then always part of the
    /// cache key. The mark is stored with the run, because the keys of a run from before format 13 must not change.
    pub fn mark_exported_sources(&mut self) {
        let exported = self.exported_steps();
        for (step, is_exported) in self.steps.iter_mut().zip(exported) {
            for source in &mut step.sources {
                source.exported = is_exported;
                // The base of a source with deltas has the files of an earlier run, and a worker may commit that base
                // as a layer of its own. No release does so for a step with `fresh`.
                step.spec.features.fresh |= is_exported && !source.deltas.is_empty();
            }
        }
    }
}
