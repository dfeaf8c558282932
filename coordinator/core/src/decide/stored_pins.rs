//! Gives all rows that name the same image the same content (P24).
//!
//! A data set may name a million images, so their pins are in the store. The core asks for a pin before it has a worker
//! resolve the name, and tells the driver what to store.

use std::collections::BTreeSet;

use longshore_protocol::RunId;

use super::images::Question;
use super::{Core, Decision};
use crate::journal::{Entry, ImageName, ImagePin, Millis, PinChange, ResolvedImage};
use crate::state::{AttemptState, Stage};

impl Core {
    /// The image names whose stored pins waiting steps need. The driver must answer each with
    /// [`Input::PinLookedUp`](crate::journal::Input::PinLookedUp).
    pub fn pin_lookups(&self) -> impl Iterator<Item = &(RunId, ImageName)> {
        self.pin_lookups.keys()
    }

    /// Whether a step must wait until the stored pin of one of its images has been read.
    pub(super) fn waits_for_stored_pin(&mut self, question @ (id, name): &Question, index: usize) -> bool {
        let run = &self.state.runs[id];
        let waits = run.rows.name_images
            && run.image_named(index, name).is_none_or(|image| image.found.is_none())
            && self.resolving.get(question).is_none_or(|resolving| !resolving.steps.contains(&index))
            && self.slots.transferring(&name.pool).next().is_some();
        if waits {
            self.pin_lookups.entry(question.clone()).or_default().insert(index);
        }
        waits
    }

    pub(super) fn on_pin_looked_up(
        &mut self,
        question @ (id, _): &Question,
        pin: Option<&ImagePin>,
        now: Millis,
        out: &mut Decision,
    ) {
        let mut steps = self.pin_lookups.remove(question).unwrap_or_default();
        let Some(run) = self.state.runs.get(id) else { return };
        steps.retain(|step| run.steps.get(*step).is_some_and(|step| step.stage != Stage::Settled));
        if let Some(pin) = pin.filter(|_| !steps.is_empty()) {
            self.to_resolve_again.remove(question);
            self.record_image(question, &steps, Some(&pin.found), now, out);
            self.changed.extend(steps.into_iter().map(|step| (*id, step)));
            return;
        }
        for step in steps {
            if !self.waits_for_answer(question, step, out) {
                self.changed.insert((*id, step));
            }
        }
    }

    /// Stores the image that a worker has found under a name, if rows may ask for that name later.
    pub(super) fn store_pin(&self, question: &Question, found: &ResolvedImage, out: &mut Decision) {
        if self.state.runs[&question.0].rows.name_images {
            out.image_pins.push((question.clone(), PinChange::Resolved(found.clone())));
        }
    }

    /// Called before a row closes. If the row may have used its image, the name keeps that meaning for good.
    pub(super) fn store_use_of_image(&self, id: RunId, first: usize, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let has_begun = !run.steps[first].attempts.iter().all(AttemptState::ended_before_start);
        if has_begun
            && run.has_image_of_row(first)
            && let Some(found) = run.resolved_image(first)
        {
            out.image_pins.push(((id, run.image_name(first)), PinChange::Used(found.clone())));
        }
    }

    /// Unpins an image name for a run and all its open rows, so that they resolve it again. If a finished row has used
    /// the image, they get the same pin back from the store.
    pub(super) fn give_up_image(&mut self, id: RunId, index: usize, name: ImageName, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let rows = run.rows_pinned_to(&name).map(|row| Some(run.steps[row].execution));
        let for_run = run.images.get(&name).is_some_and(|image| image.found.is_some());
        let pinned: Vec<_> = rows.chain(for_run.then_some(None)).collect();
        if run.rows.name_images {
            out.image_pins.push(((id, name.clone()), PinChange::GivenUp));
            self.decide_ready_steps_again(id);
        }
        for row in pinned {
            self.append(Entry::ImageResolved { run: id, name: name.clone(), found: None, row }, now, out);
        }
        self.to_resolve_again.insert((id, name), None);
        self.changed.insert((id, index));
    }

    /// Forgets the missing images that only finished rows have named.
    pub(super) fn forget_missing_images(&mut self, id: RunId) {
        let run = &self.state.runs[&id];
        if !run.rows.name_images || self.to_resolve_again.is_empty() {
            return;
        }
        let named: BTreeSet<_> = run.rows_with_images().map(|row| run.image_name(row)).collect();
        self.to_resolve_again
            .retain(|(of, name), _| *of != id || run.images.contains_key(name) || named.contains(name));
    }
}
