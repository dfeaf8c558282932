//! The fleet waits for a registry that refuses pulls with status 429 (P24).
//!
//! While a registry is rate-limited, a step first resolves its images from that registry, without a pull. If a host has
//! the image, the step runs. Otherwise its resolve request is held. After each pause, one held request is sent with a
//! pull, as a probe. Any answer to a probe but 429 ends the limit. None of this is journaled: a new leader learns of
//! the limit from the next refusal.

use longshore_protocol::pull::split_registry;
use longshore_protocol::{RunId, WorkerId};

use super::images::{Pulling, Question, Resolving};
use super::{Core, Decision};
use crate::journal::ImageName;
use crate::state::{AttemptKey, Run};

/// The pause between two trial pulls is the time since the rate limit began, divided by this number. So pausing
/// prolongs an outage by at most a third. The registry's `Retry-After` header cannot be used, because the Docker Engine
/// does not pass it on.
const PAUSE_DIVISOR: u64 = 3;

/// The shortest pause, which is long enough for a per-second rate limit to expire.
const PAUSE_TICKS_MIN: u64 = 3;

/// The longest pause between trial pulls. A quota can take hours to refill, but the end of the rate limit should still
/// be noticed within a minute.
const PAUSE_TICKS_MAX: u64 = 60;

/// The state of a registry that is rate-limiting pulls. Times are measured in ticks.
#[derive(Debug)]
pub(super) struct RateLimit {
    since: u64,
    next_probe: u64,
}

impl Core {
    /// Whether an image's registry refuses pulls.
    pub(super) fn is_rate_limited(&self, reference: &str) -> bool {
        self.rate_limits.contains_key(registry_of(reference))
    }

    /// The registry that a step waits for, and the seconds until the next trial pull.
    pub(crate) fn awaited_registry(&self, run: &Run, step: usize) -> Option<(String, u64)> {
        run.pulled_images(step).find_map(|name| {
            let (registry, limit) = self.rate_limits.get_key_value(registry_of(&name.reference))?;
            let waits = self.resolving.get(&(run.id, name))?.pulling != Pulling::Allowed;
            waits.then(|| (registry.clone(), limit.next_probe.saturating_sub(self.fleet.tick)))
        })
    }

    /// Called when a registry has rate-limited a worker's pull. The worker was either resolving an image name or
    /// pulling a row's image in advance.
    pub(super) fn on_resolve_refused(&mut self, worker: &WorkerId, run: RunId, reference: &str, out: &mut Decision) {
        self.begin_rate_limit(reference);
        let question = self.question_to(worker, run, reference);
        let Some(resolving) = self.resolving.get_mut(&question) else { return };
        resolving.pulling = Pulling::Held;
        resolving.note_no_pull();
        resolving.silent.remove(worker);
        self.ask_others(&question, out);
    }

    /// Marks a registry as rate-limited if this attempt has ended with a refused pull.
    pub(super) fn note_refused_attempt(&mut self, key: AttemptKey) {
        let attempt = self.state.attempt(key);
        let Some(reference) = attempt.result().and_then(|result| result.rate_limited_image.as_deref()) else { return };
        let Some(owner) = attempt.owner.clone() else { return };
        let run = &self.state.runs[&key.run];
        let name = ImageName { reference: reference.to_owned(), pool: run.planned(key.step).spec.pool.clone() };
        // Decide whether the step must wait until this worker can pull. It need not if the image is unresolved, because
        // the retry will resolve it. Nor need it if the step's main image can be transferred from another host.
        let resolved = run.image_named(key.step, &name).filter(|image| image.resolved);
        let needs_pull =
            resolved.is_some_and(|image| image.found.is_none() || !run.lacked_own_image(key.step, attempt));
        if needs_pull && run.outcome.is_none() {
            let held = Resolving::held_for(owner, run.image_rules(key.step), self.fleet.tick);
            self.resolving.entry((key.run, name.clone())).or_insert(held);
        }
        self.begin_rate_limit(&name.reference);
    }

    fn begin_rate_limit(&mut self, reference: &str) {
        let since = self.fleet.tick;
        let limit = RateLimit { since, next_probe: since + PAUSE_TICKS_MIN };
        self.rate_limits.entry(registry_of(reference).to_owned()).or_insert(limit);
    }

    /// Ends the rate limit of this image's registry, because a trial pull was not refused. The steps that waited for
    /// the registry are ready again.
    pub(super) fn end_rate_limit(&mut self, reference: &str) {
        let registry = registry_of(reference);
        self.rate_limits.remove(registry);
        for question in self.questions_for(registry, Pulling::Held).cloned().collect::<Vec<_>>() {
            self.end_question(&question);
        }
    }

    /// On each tick: probes the registries whose pause is over, and forgets those that no step waits for.
    pub(super) fn probe_registries(&mut self, out: &mut Decision) {
        let tick = self.fleet.tick;
        let mut due = Vec::new();
        for (registry, limit) in self.rate_limits.iter_mut().filter(|(_, limit)| limit.next_probe <= tick) {
            limit.next_probe = tick + ((tick - limit.since) / PAUSE_DIVISOR).clamp(PAUSE_TICKS_MIN, PAUSE_TICKS_MAX);
            due.push(registry.clone());
        }
        for registry in due {
            // Rotate which waiting image is used for the trial pull, because a rate limit may apply to only one
            // repository or one login.
            let held = self.questions_for(&registry, Pulling::Held);
            match held.min_by_key(|question| self.resolving[*question].since).cloned() {
                Some(question) => self.probe(&question, out),
                None if self.questions_for(&registry, Pulling::Probing).next().is_some() => {}
                None => drop(self.rate_limits.remove(&registry)),
            }
        }
    }

    fn probe(&mut self, question: &Question, out: &mut Decision) {
        let Some(resolving) = self.resolving.get_mut(question) else { return };
        // Do not send the trial pull while this worker still owes the answer to a local lookup, which would be mistaken
        // for the result of the pull.
        if resolving.silent.contains(&resolving.first) {
            return;
        }
        resolving.pulling = Pulling::Probing;
        resolving.since = self.fleet.tick;
        resolving.silent = [resolving.first.clone()].into();
        self.ask(question, out);
    }

    fn questions_for(&self, registry: &str, pulling: Pulling) -> impl Iterator<Item = &Question> {
        let matching = self.resolving.iter().filter(move |(_, resolving)| resolving.pulling == pulling);
        matching.map(|(question, _)| question).filter(move |(_, name)| registry_of(&name.reference) == registry)
    }
}

pub(super) fn registry_of(reference: &str) -> &str {
    split_registry(reference).0
}
