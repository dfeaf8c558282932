//! Resolves an image's name once for a run, or for a row that names it (P24).
//!
//! One worker is asked, and pulls the image if it must. It is the same one each time for a name, so that cache keys do
//! not depend on which host is free. If it fails or takes long, the others are asked what they have.

use std::collections::BTreeSet;

use longshore_protocol::control::Control;
use longshore_protocol::{BlobHash, ExecutionId, ImageHash, RunId, SnapshotId, WorkerId};

use super::{Core, Decision};
use crate::journal::{Entry, ImageName, Millis, ResolvedImage};

/// Ticks after which the first worker is pulling the image, or dead: a look at its Engine takes milliseconds.
const FIRST_TICKS: u64 = 2;

/// Other workers that are asked. A fleet with more has a registry.
const OTHERS_MAX: usize = 256;

/// An open question.
#[derive(Debug)]
pub(super) struct Resolving {
    steps: BTreeSet<usize>,
    first: WorkerId,
    since: u64,
    asked_others: bool,
    /// Workers that have not answered.
    silent: BTreeSet<WorkerId>,
}

impl Core {
    /// Whether a step must wait until its images are resolved. Asks a worker, if none was asked yet.
    pub(super) fn waits_for_images(&mut self, id: RunId, index: usize, out: &mut Decision) -> bool {
        let run = &self.state.runs[&id];
        if run.images.is_empty() && !run.has_image_of_row(index) {
            return false;
        }
        let own = run.parent(index).is_none() && run.image(index).is_some_and(|image| !image.resolved);
        let others = run.other_images(index).filter(|name| run.images.get(name).is_some_and(|image| !image.resolved));
        let open: Vec<_> = own.then(|| run.image_name(index)).into_iter().chain(others).collect();
        // All at once, because each may be pulled.
        let mut waits = false;
        for name in open {
            waits |= self.waits_for_answer(&(id, name), index, out);
        }
        waits
    }

    fn waits_for_answer(&mut self, question: &(RunId, ImageName), index: usize, out: &mut Decision) -> bool {
        if let Some(resolving) = self.resolving.get_mut(question) {
            resolving.steps.insert(index);
            return true;
        }
        let pool = &question.1.pool;
        if self.slots.of_pool(pool).workers == 0 {
            self.stranded.insert((question.0, index));
            return true;
        }
        let mut open = self.slots.transferring(pool).filter(|(_, slots)| slots.slots > 0);
        let run = &self.state.runs[&question.0];
        let open = if run.has_image_of_row(index) {
            // One host could not hold the images of all rows.
            let able = open.filter(|(worker, _)| self.could_get(worker, run, index));
            able.max_by_key(|(worker, _)| BlobHash::of(format!("{worker} {}", question.1.reference).as_bytes()))
        } else {
            open.next()
        };
        // Workers of 0.1.0 cannot answer. They look for cached files on their own Engines.
        let Some((first, _)) = open.or_else(|| self.slots.transferring(pool).next()) else { return false };
        let (first, since) = (first.clone(), self.fleet.tick);
        let resolving =
            Resolving { steps: [index].into(), silent: [first.clone()].into(), first, since, asked_others: false };
        self.resolving.insert(question.clone(), resolving);
        self.ask(question, out);
        true
    }

    fn ask(&self, question: &(RunId, ImageName), out: &mut Decision) {
        let ((run, name), resolving) = (question, &self.resolving[question]);
        for worker in &resolving.silent {
            let pull = *worker == resolving.first;
            self.tell(worker, Control::Resolve { run: *run, reference: name.reference.clone(), pull }, out);
        }
    }

    fn ask_others(&mut self, question: &(RunId, ImageName), out: &mut Decision) {
        let Some(resolving) = self.resolving.get_mut(question).filter(|resolving| !resolving.asked_others) else {
            return;
        };
        resolving.asked_others = true;
        let workers = self.slots.transferring(&question.1.pool).map(|(worker, _)| worker);
        resolving.silent.extend(workers.filter(|worker| **worker != resolving.first).take(OTHERS_MAX).cloned());
        self.ask(question, out);
    }

    /// The first worker that has the image decides.
    pub(super) fn on_resolved(
        &mut self,
        worker: &WorkerId,
        (run, reference): (RunId, &str),
        image: Option<ImageHash>,
        now: Millis,
        out: &mut Decision,
    ) {
        let hello = &self.state.workers[worker].hello;
        let found = image.map(|image| ResolvedImage { image, engine: hello.engine.clone() });
        let question = (run, ImageName { reference: reference.to_owned(), pool: hello.pool.clone() });
        let Some(resolving) = self.resolving.get_mut(&question) else { return };
        resolving.silent.remove(worker);
        match &found {
            Some(found) => self.fleet.transfers.found(&SnapshotId::of_image(found.image), &found.engine),
            None => self.ask_others(&question, out),
        }
        if found.is_some() || self.resolving[&question].silent.is_empty() {
            let askers = self.askers(&question);
            self.end_question(&question);
            for row in askers {
                self.append(
                    Entry::ImageResolved { run, name: question.1.clone(), found: found.clone(), row },
                    now,
                    out,
                );
            }
        }
    }

    /// Who still needs an answer: rows that name the image, and as `None` the run.
    fn askers(&self, question @ (id, name): &(RunId, ImageName)) -> BTreeSet<Option<ExecutionId>> {
        let run = &self.state.runs[id];
        let steps = self.resolving[question].steps.iter().filter(|step| run.steps.of_rows.contains_key(step));
        let rows = steps.filter_map(|step| run.row_with_image(*step));
        let rows = rows.filter(|row| run.image_name(*row) == *name && run.image(*row).is_some_and(|it| !it.resolved));
        let for_run = run.images.get(name).is_some_and(|image| !image.resolved);
        rows.map(|row| Some(run.steps[row].execution)).chain(for_run.then_some(None)).collect()
    }

    /// On each tick: asks more workers, asks again, or begins again if all that were asked are gone.
    pub(super) fn repeat_questions(&mut self, out: &mut Decision) {
        for question in self.resolving.keys().cloned().collect::<Vec<_>>() {
            let Some(resolving) = self.resolving.get_mut(&question) else { continue };
            let serves = |worker: &WorkerId| {
                self.slots.of_worker(worker).is_some_and(|slots| slots.transfers() && slots.pool == question.1.pool)
            };
            resolving.silent.retain(serves);
            let waited = self.fleet.tick - resolving.since;
            if resolving.silent.is_empty() {
                self.end_question(&question);
            } else if waited == FIRST_TICKS {
                self.ask_others(&question, out);
            } else if waited.is_multiple_of(u64::from(self.config.resend_ticks)) {
                self.ask(&question, out);
            }
        }
    }

    fn end_question(&mut self, question: &(RunId, ImageName)) {
        let steps = self.resolving.remove(question).into_iter().flat_map(|resolving| resolving.steps);
        self.changed.extend(steps.map(|step| (question.0, step)));
    }
}
