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

/// The pause between two trial pulls is this fraction of the time since the rate limit began, so waiting adds at most a
/// third to an outage. The Engine does not pass on a registry's `Retry-After`.
const PAUSE_DIVISOR: u64 = 3;

/// The shortest pause, which is long enough for a per-second rate limit to expire.
const PAUSE_TICKS_MIN: u64 = 3;

/// The longest pause between trial pulls. A quota can take hours to refill, but the end of the rate limit should still
/// be noticed within a minute.
const PAUSE_TICKS_MAX: u64 = 60;

/// A registry that refuses pulls. Both times are ticks.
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

    /// Called when a registry refused a worker's pull, either for a resolve request or in advance of a row.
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
        // An unresolved image is resolved when the step is ready again, and a step's own image can come from the host
        // that has it. In every other case only a pull by this worker helps.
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
            // The waiting requests take turns as the trial pull, because a limit may apply to one repository or one
            // login only.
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

fn registry_of(reference: &str) -> &str {
    split_registry(reference).0
}
