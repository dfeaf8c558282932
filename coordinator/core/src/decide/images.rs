//! Pins each image name to one exact image for a whole run (P24).
//!
//! One worker is asked, and pulls the image if it must. The same worker is always asked for a given name, so that cache
//! keys do not depend on which host is free. If that worker fails or is slow, the other workers are asked for their
//! local copies. If no host has the image, no attempt may use an image of that name, and the run asks again after each
//! attempt that could not start.

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::capabilities::Capability;
use longshore_protocol::control::Control;
use longshore_protocol::pull::{ImageKey, ImageRules, PullPolicy};
use longshore_protocol::{ExecutionId, PoolName, RunId, SnapshotId, WorkerId};

use super::{Core, Decision};
use crate::fleet::Presence;
use crate::journal::{Entry, ImageName, Millis, ResolvedImage};
use crate::schedule::{SAMPLE, WorkerSlots};
use crate::state::{AttemptKey, RunImage};

/// How many ticks to wait for the first worker before the others are asked. By then that worker is either pulling the
/// image or dead, because a local lookup takes milliseconds.
const FIRST_TICKS: u64 = 2;

/// The maximum number of other workers to ask. A larger fleet is assumed to have a registry.
const OTHERS_MAX: usize = 256;

/// How many of the workers that list an image are asked in a large pool. One live worker is enough.
const HOLDERS_ASKED: usize = 3;

/// For this long, a search of a large pool for an image also serves the other runs that wait for the image.
const SEARCH_TICKS: u64 = 60;

/// Identifies a request to resolve an image name for a run.
pub(super) type Question = (RunId, ImageName);

/// Removes a run's entries, without looking at those of other runs.
pub(super) fn forget_questions<T>(questions: &mut BTreeMap<Question, T>, run: RunId) {
    let first = (run, ImageName { reference: String::new(), pool: PoolName::default() });
    while let Some(question) = questions.range(&first..).next().map(|(it, _)| it.clone()).filter(|(of, _)| *of == run) {
        questions.remove(&question);
    }
}

/// The state of an unanswered request to resolve an image name.
#[derive(Debug)]
pub(super) struct Resolving {
    pub(super) steps: BTreeSet<usize>,
    pub(super) first: WorkerId,
    /// The tick at which `first` was asked.
    pub(super) since: u64,
    asked_others: bool,
    /// Workers that have not answered.
    pub(super) silent: BTreeSet<WorkerId>,
    rules: ImageRules,
    pub(super) pulling: Pulling,
}

/// Whether the first worker that is asked is allowed to pull the image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pulling {
    Allowed,
    /// No pull is allowed now, because the registry is rate-limiting pulls. If no host has the image, the request
    /// waits.
    Held,
    /// The worker makes a trial pull, to find out whether the registry's rate limit has ended.
    Probing,
}

impl Resolving {
    fn new(first: WorkerId, rules: ImageRules, since: u64) -> Self {
        let silent = [first.clone()].into();
        Self { steps: BTreeSet::new(), first, since, asked_others: false, silent, rules, pulling: Pulling::Allowed }
    }

    /// Creates a request to resolve an image that waits for a registry's rate limit. Only `worker` will be asked, and
    /// it must pull the image.
    pub(super) fn held_for(worker: WorkerId, rules: ImageRules, since: u64) -> Self {
        Self { asked_others: true, silent: BTreeSet::new(), pulling: Pulling::Held, ..Self::new(worker, rules, since) }
    }

    /// Records that the image could not be pulled. Any host's local copy is then accepted, unless the pipeline requires
    /// a fresh one.
    pub(super) fn note_no_pull(&mut self) {
        if !self.rules.required && self.wants_fresh_copy() {
            self.rules.policy = Some(PullPolicy::Missing);
        }
    }

    /// Whether the image should be pulled, because a host's local copy could be out of date.
    fn wants_fresh_copy(&self) -> bool {
        self.rules.policy.is_some_and(|policy| policy != PullPolicy::Missing)
    }
}

impl Core {
    /// Whether a step must wait until its images are resolved. Asks a worker, if none was asked yet.
    pub(super) fn waits_for_images(&mut self, id: RunId, index: usize, out: &mut Decision) -> bool {
        let run = &self.state.runs[&id];
        let is_open = |question @ (_, name): &Question| match run.image_named(index, name) {
            Some(image) if image.is_missing() => {
                self.to_resolve_again.contains_key(question) || self.resolving.contains_key(question)
            }
            Some(image) if image.resolved => {
                self.resolving.get(question).is_some_and(|it| it.pulling != Pulling::Allowed)
            }
            Some(_) => true,
            None => self.is_rate_limited(&name.reference) || self.must_pin(run, index, name),
        };
        let mut open: BTreeSet<_> = run.pulled_images(index).map(|name| (id, name)).filter(is_open).collect();
        // Also resolve any of the step's images that the run has marked as unresolved. Examples are an image that a
        // step builds, and an image that both a service and a data set row use.
        let own = run.parent(index).is_none() && run.image(index).is_some_and(|image| !image.resolved);
        let others = run.other_images(index).filter(|name| run.images.get(name).is_some_and(|image| !image.resolved));
        open.extend(own.then(|| run.image_name(index)).into_iter().chain(others).map(|name| (id, name)));
        // Resolve all images in parallel, because each may need a pull.
        let mut waits = false;
        for question in open {
            waits |= self.waits_for_stored_pin(&question, index) || self.waits_for_answer(&question, index, out);
        }
        waits
    }

    /// The image whose resolution a step waits for.
    pub(crate) fn awaited_image(&self, id: RunId, index: usize) -> Option<ImageName> {
        let waits =
            |name: &ImageName| self.resolving.get(&(id, name.clone())).is_some_and(|it| it.steps.contains(&index));
        self.state.runs[&id].pulled_images(index).find(waits)
    }

    pub(super) fn waits_for_answer(&mut self, question: &Question, index: usize, out: &mut Decision) -> bool {
        if let Some(resolving) = self.resolving.get_mut(question) {
            resolving.steps.insert(index);
            return true;
        }
        let pool = &question.1.pool;
        let run = &self.state.runs[&question.0];
        let rules = self.rules_to_resolve(run, index, &question.1);
        let knows_policy = |slots: &WorkerSlots| slots.capabilities.has(Capability::Pull);
        let is_known = self.slots.transferring(pool).any(|(_, slots)| knows_policy(slots));
        if self.slots.of_pool(pool).workers == 0 || (rules.required && !is_known) {
            self.stranded.insert((question.0, index));
            return true;
        }
        // P28: if the run has a pull policy, ask only workers that support it, because an older worker would answer
        // with whatever copy it has.
        let needs_policy = is_known && rules.policy.is_some();
        let can_answer = |slots: &WorkerSlots| slots.transfers() && (!needs_policy || knows_policy(slots));
        let is_able =
            |worker: &&WorkerId| self.slots.of_worker(worker).is_some_and(|it| it.pool == *pool && can_answer(it));
        let workers = || self.slots.transferring(pool).filter(|(_, slots)| can_answer(slots));
        let image = ImageKey::of(&question.1.reference);
        let seeks_image = run.seeks_its_image(index);
        let home = seeks_image.then(|| self.home_of(&question.1.reference, run, index)).flatten();
        let finder = self.to_resolve_again.get(question).and_then(Option::as_ref);
        let any = || Some(workers().find(|(_, slots)| slots.slots > 0).or_else(|| workers().next())?.0);
        let first = finder.into_iter().chain(home).find(is_able).or_else(any).cloned();
        self.to_resolve_again.remove(question);
        // Do not wait if no worker can resolve the image. Workers of 0.1.0 cannot, and look for cached files on their
        // own Engines.
        let Some(first) = first else { return false };
        let rules = if is_known { rules } else { ImageRules::default() };
        let pulling = if self.is_rate_limited(&question.1.reference) { Pulling::Held } else { Pulling::Allowed };
        let resolving = Resolving { steps: [index].into(), pulling, ..Resolving::new(first, rules, self.fleet.tick) };
        if seeks_image && self.fleet.image_hosts.presence(image, &resolving.first).is_none() {
            self.fleet.image_hosts.set(image, &resolving.first, Presence::Pulling, self.fleet.tick);
        }
        self.resolving.insert(question.clone(), resolving);
        self.ask(question, out);
        true
    }

    pub(super) fn ask(&self, question @ (run, name): &Question, out: &mut Decision) {
        let resolving = &self.resolving[question];
        for worker in &resolving.silent {
            let pull = *worker == resolving.first && resolving.pulling != Pulling::Held;
            let images = resolving.rules.clone();
            self.tell(worker, Control::Resolve { run: *run, reference: name.reference.clone(), pull, images }, out);
        }
    }

    /// Asks the other workers whether they have a local copy of the image, unless a fresh pull is required.
    pub(super) fn ask_others(&mut self, question: &Question, out: &mut Decision) {
        let Some(resolving) = self.resolving.get_mut(question) else { return };
        if resolving.asked_others || resolving.wants_fresh_copy() {
            return;
        }
        resolving.asked_others = true;
        let workers = self.slots.transferring(&question.1.pool).map(|(worker, _)| worker);
        resolving.silent.extend(workers.filter(|worker| **worker != resolving.first).take(OTHERS_MAX).cloned());
        self.ask(question, out);
    }

    /// Asks other workers because the first is slow. Its answer may merely be waiting in the broker, and in a large pool
    /// the answers of all workers for every waiting run would make that queue longer still.
    fn ask_while_waiting(&mut self, question @ (_, name): &Question, out: &mut Decision) {
        let is_large = self.slots.of_pool(&name.pool).workers > SAMPLE;
        if is_large && (self.add_holders(question) || self.fleet.image_searches.contains_key(name)) {
            return self.ask(question, out);
        }
        self.ask_others(question, out);
        if is_large && self.resolving[question].asked_others {
            self.fleet.image_searches.insert(name.clone(), self.fleet.tick);
        }
    }

    /// Adds a few workers that list the image to those whose answer is awaited. Returns whether there are any.
    fn add_holders(&mut self, question @ (_, name): &Question) -> bool {
        let Some(resolving) = self.resolving.get_mut(question) else { return false };
        if resolving.asked_others || resolving.wants_fresh_copy() {
            return false;
        }
        let serves = |worker: &&WorkerId| self.slots.of_worker(worker).is_some_and(|slots| slots.pool == name.pool);
        let holders = self.fleet.image_hosts.workers(ImageKey::of(&name.reference), Presence::Here);
        let mut holders = holders.filter(serves).take(HOLDERS_ASKED).peekable();
        let has_holders = holders.peek().is_some();
        resolving.silent.extend(holders.cloned());
        has_holders
    }

    /// The resolve request that a worker's answer belongs to.
    pub(super) fn question_to(&self, worker: &WorkerId, run: RunId, reference: &str) -> Question {
        (run, ImageName { reference: reference.to_owned(), pool: self.state.workers[worker].hello.pool.clone() })
    }

    /// Remembers from an answer to `resolve` whether the worker has the image, even if no run waits for that any more.
    pub(super) fn note_presence(&mut self, worker: &WorkerId, reference: &str, is_here: bool) {
        let image = ImageKey::of(reference);
        if is_here || self.fleet.image_hosts.presence(image, worker).is_some() {
            let presence = if is_here { Presence::Here } else { Presence::Lacking };
            self.fleet.image_hosts.set(image, worker, presence, self.fleet.tick);
        }
    }

    /// Handles a worker's answer to `resolve`. The name is pinned to the image of the first worker that reports one.
    pub(super) fn on_resolved(
        &mut self,
        worker: &WorkerId,
        run: RunId,
        reference: &str,
        found: Option<&ResolvedImage>,
        now: Millis,
        out: &mut Decision,
    ) {
        let question = self.question_to(worker, run, reference);
        let Some(resolving) = self.resolving.get_mut(&question) else { return };
        resolving.silent.remove(worker);
        let is_held = resolving.pulling == Pulling::Held;
        if found.is_none() {
            resolving.note_no_pull();
        }
        if resolving.pulling == Pulling::Probing && *worker == resolving.first {
            resolving.pulling = Pulling::Allowed;
            self.end_rate_limit(reference);
        }
        match found {
            Some(found) => self.fleet.transfers.found(&SnapshotId::of_image(found.image), &found.engine),
            None => self.ask_others(&question, out),
        }
        if found.is_some() || (!is_held && self.resolving[&question].silent.is_empty()) {
            let steps = self.resolving[&question].steps.clone();
            self.end_question(&question);
            if self.record_image(&question, &steps, found, now, out)
                && let Some(found) = found
            {
                self.store_pin(&question, found, out);
            }
        }
    }

    /// Journals what an image name means, for the run and the rows that wait for it with these steps. Returns whether
    /// any of them did wait. The journal records only once that an image is missing, however often that is found.
    pub(super) fn record_image(
        &mut self,
        (id, name): &Question,
        steps: &BTreeSet<usize>,
        found: Option<&ResolvedImage>,
        now: Millis,
        out: &mut Decision,
    ) -> bool {
        let run = &self.state.runs[id];
        let is_news = |image: &RunImage| !image.resolved || (image.is_missing() && found.is_some());
        // P32: a finished row must get no further entries.
        let is_in_use =
            |step: &usize| run.steps.get(*step).is_some() && run.rows.row_of(*step).is_none_or(|row| !row.is_closed);
        let unanswered =
            steps.iter().copied().filter(is_in_use).filter(|step| run.image_named(*step, name).is_none_or(is_news));
        let for_run = run.images.get(name).is_some_and(is_news);
        let askers: BTreeSet<Option<ExecutionId>> =
            unanswered.map(|step| run.row_that_names(step, name)).chain(for_run.then_some(None)).collect();
        if found.is_some() && run.found_none(name) {
            self.decide_ready_steps_again(*id);
        }
        for &row in &askers {
            self.append(Entry::ImageResolved { run: *id, name: name.clone(), found: found.cloned(), row }, now, out);
        }
        !askers.is_empty()
    }

    /// Reconsiders a run's steps after a missing image was found, because that changes their cache keys and where they
    /// can run.
    pub(super) fn decide_ready_steps_again(&mut self, id: RunId) {
        for step in self.state.runs[&id].unsettled().collect::<Vec<_>>() {
            self.leave_lane(id, step);
        }
        self.look_at_unsettled(id);
    }

    /// Called when an attempt could not start. Marks the step's images that no host had, so that they are resolved
    /// again.
    pub(super) fn note_unresolved_images(&mut self, key: AttemptKey) {
        let run = &self.state.runs[&key.run];
        let attempt = self.state.attempt(key);
        let has_failed = attempt.result().is_some_and(|result| !result.outcome.is_passed());
        if !has_failed || attempt.has_run() || run.outcome.is_some() {
            return;
        }
        for name in run.unresolved_images(key.step) {
            let finder = self.to_resolve_again.entry((key.run, name)).or_default();
            if attempt.had_differing_image() {
                finder.clone_from(&attempt.owner);
            }
        }
    }

    /// Follows up unanswered requests to resolve an image, on each tick. It asks more workers or repeats the request.
    /// If all workers that were asked are gone, it starts over.
    pub(super) fn repeat_questions(&mut self, out: &mut Decision) {
        self.fleet.image_searches.retain(|_, since| self.fleet.tick < *since + SEARCH_TICKS);
        for question in self.resolving.keys().cloned().collect::<Vec<_>>() {
            let Some(resolving) = self.resolving.get_mut(&question) else { continue };
            let serves = |worker: &WorkerId| {
                self.slots.of_worker(worker).is_some_and(|slots| slots.transfers() && slots.pool == question.1.pool)
            };
            resolving.silent.retain(serves);
            let waited = self.fleet.tick - resolving.since;
            let awaits_probe = resolving.pulling == Pulling::Held && serves(&resolving.first);
            // With thousands of images, asking every host about each would be a flood. Their heartbeats have told.
            let first_has = self.fleet.image_hosts.presence(ImageKey::of(&question.1.reference), &resolving.first);
            if resolving.silent.is_empty() && !awaits_probe {
                self.end_question(&question);
            } else if waited == FIRST_TICKS && first_has != Some(Presence::Pulling) {
                self.ask_while_waiting(&question, out);
            } else if waited.is_multiple_of(u64::from(self.config.resend_ticks)) {
                // Another run's search may have found a copy by now.
                if self.fleet.image_searches.contains_key(&question.1) {
                    self.add_holders(&question);
                }
                self.ask(&question, out);
            }
        }
    }

    pub(super) fn end_question(&mut self, question: &Question) {
        let steps = self.resolving.remove(question).into_iter().flat_map(|resolving| resolving.steps);
        self.changed.extend(steps.map(|step| (question.0, step)));
    }
}
