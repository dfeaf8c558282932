//! Checks that steps share a result if they are equal, and only then (P25, P26).

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::{End, Entry, LogGap, Millis};
use longshore_protocol::event::AttemptResult;
use longshore_protocol::{ExecutionId, ImageHash, Outcome, RunId};

use super::{Checker, Key};
use crate::plan::Cache;
use crate::store::Saved;

/// An attempt that only keeps running for other runs must end within this time after the last of them stops waiting for
/// it, unless there are faults.
const ENDED_WITHIN_MS: Millis = 2_000;

#[derive(Default)]
pub(super) struct Sharing {
    /// The dispatched attempts of steps with a cache key, in order.
    leaders: Vec<(Key, Identity)>,
    /// When each log was closed, for logs that have no gap.
    whole_at: BTreeMap<Key, Millis>,
    detached: BTreeSet<Key>,
    /// For each attempt, when a step last stopped waiting for its result.
    left_at: BTreeMap<Key, Millis>,
    /// Runs that were cancelled or lost their image: their attempts may give no result.
    disturbed: BTreeSet<RunId>,
}

impl Sharing {
    pub(super) fn is_detached(&self, key: Key) -> bool {
        self.detached.contains(&key)
    }
}

/// What equal steps have in common.
#[derive(Debug, PartialEq)]
struct Identity {
    tenant: &'static str,
    image: ImageHash,
    /// The execution that produced the result of the step's nearest cached ancestor.
    continues: Option<ExecutionId>,
    recipe: Vec<(String, bool)>,
}

impl Checker<'_> {
    pub(super) fn check_sharing(&mut self, seq: u64, row: &Saved) {
        match &row.entry {
            Entry::Dispatched { execution, attempt, .. } => {
                if let Some(identity) = self.identity(*execution) {
                    self.check_must_run(seq, *execution, &identity);
                    self.sharing.leaders.push(((*execution, *attempt), identity));
                }
            }
            Entry::Followed { execution, attempt, log, .. } => {
                let log = (log.execution, log.attempt);
                let ran = self.attempts[&log].follows.unwrap_or(log);
                self.attempts.entry((*execution, *attempt)).or_default().follows = Some(ran);
                self.check_may_follow(seq, *execution, ran, row.at_ms);
            }
            Entry::Reused { execution, attempt, shared, .. } => {
                self.check_reused(seq, (*execution, *attempt), &shared.result);
            }
            Entry::Ended { execution, attempt, end, .. } => {
                self.check_left(seq, (*execution, *attempt), end, row.at_ms);
            }
            Entry::Detached { execution, attempt, .. } => {
                self.world.count("attempt detached");
                self.sharing.detached.insert((*execution, *attempt));
            }
            Entry::LogClosed { execution, attempt, gap: LogGap::None, .. } => {
                self.sharing.whole_at.insert((*execution, *attempt), row.at_ms);
            }
            Entry::CancelAsked { run, .. } | Entry::ImageResolved { run, found: None, .. } => {
                self.sharing.disturbed.insert(*run);
            }
            _ => {}
        }
    }

    /// The step's identity, or `None` if the step cannot share a result.
    fn identity(&self, execution: ExecutionId) -> Option<Identity> {
        let (run, step) = self.steps[&execution];
        let image = self.images.get(&run.id).filter(|_| step.cache.is_some() && !self.is_rebuild(execution))?.image;
        let cached = run.ancestors(step).find(|step| step.cache.is_some());
        let passed = cached.and_then(|step| self.last_attempt(run.execution(step)));
        let continues = passed.map(|(key, facts)| facts.follows.unwrap_or(*key).0);
        Some(Identity { tenant: run.tenant, image, continues, recipe: run.recipe(step) })
    }

    fn needs_files(&self, execution: ExecutionId) -> bool {
        let (run, step) = self.steps[&execution];
        step.always || run.children(step).any(|child| !self.settled.contains_key(&run.execution(child)))
    }

    /// Checks that a step is dispatched only if it can neither wait for the newest identical attempt nor reuse that
    /// attempt's result.
    fn check_must_run(&self, seq: u64, execution: ExecutionId, identity: &Identity) {
        let (run, step) = self.steps[&execution];
        let equal = || self.sharing.leaders.iter().filter(|(_, other)| other == identity).map(|(key, _)| *key);
        let Some(newest) = equal().next_back() else { return };
        let needs_ordinary_image = step.always;
        let is_useless = |key: Key| {
            let (run, step) = self.steps[&key.0];
            let keeps_files = step.always || step.cache == Some(Cache::Key) || run.children(step).next().is_some();
            self.needs_files(execution) && !keeps_files || needs_ordinary_image && !step.always
        };
        if run.no_cache || is_useless(newest) || self.sharing.disturbed.contains(&self.steps[&newest.0].0.id) {
            return;
        }
        let facts = &self.attempts[&newest];
        let recorded =
            facts.result().is_some_and(|result| result.outcome.is_passed()) && facts.closed == Some(LogGap::None);
        // A cache miss can be legitimate: the record may have expired, it may belong to an earlier attempt that ended
        // later, or its snapshot may be gone.
        let may_miss = matches!(step.cache, Some(Cache::Ttl { .. }))
            || equal().any(is_useless)
            || ((step.always || step.exclusive) && !self.plan.is_quiet());
        if facts.end.is_none() {
            self.violated(format!("#{seq} {} of {} runs beside the equal {newest:?} (P26)", step.name, run.id));
        } else if recorded && !may_miss {
            self.violated(format!(
                "#{seq} {} of {} runs, but the equal {newest:?} has passed (P25)",
                step.name, run.id
            ));
        }
    }

    fn check_may_follow(&self, seq: u64, execution: ExecutionId, ran: Key, now: Millis) {
        let (run, step) = self.steps[&execution];
        let recorded_at = self.sharing.whole_at.get(&ran);
        self.world.count(if recorded_at.is_some() { "cache hit" } else { "equal step followed" });
        let own = self.identity(execution);
        let other = self.sharing.leaders.iter().find(|(key, _)| *key == ran).map(|(_, identity)| identity);
        if own.is_none() || own.as_ref() != other {
            self.violated(format!("#{seq} unequal steps share a result (P25): {own:?} and {other:?}"));
        }
        let expired = matches!((step.cache, recorded_at), (Some(Cache::Ttl { s }), Some(at)) if at + s * 1_000 <= now);
        let facts = &self.attempts[&ran];
        let failed = facts.end.is_some() && !facts.result().is_some_and(|result| result.outcome.is_passed());
        if run.no_cache || expired || failed {
            self.violated(format!("#{seq} {} of {} must run, but takes an earlier result (P25)", step.name, run.id));
        }
    }

    fn check_reused(&self, seq: u64, key: Key, result: &AttemptResult) {
        let original = self.attempts[&key].follows.and_then(|ran| self.attempts[&ran].result());
        let is_same =
            original.is_some_and(|original| (&original.outcome, original.output) == (&result.outcome, result.output));
        if !is_same || !matches!(result.outcome, Outcome::Passed | Outcome::Failed { .. }) {
            self.violated(format!("#{seq} {result:?} is shared, from {original:?} (P26)"));
        }
        if result.outcome.is_passed() && result.snapshot.is_none() && self.needs_files(key.0) {
            self.violated(format!("#{seq} {} needs files, but takes a result without any (P26)", key.0));
        }
    }

    /// Checks that a shared command keeps running exactly as long as some step is waiting for its result.
    fn check_left(&mut self, seq: u64, key: Key, end: &End, now: Millis) {
        if let Some(ran) = self.attempts[&key].follows {
            let leader = &self.attempts[&ran];
            let cancelled = leader.result().is_some_and(|result| matches!(result.outcome, Outcome::Cancelled { .. }));
            if *end == End::Withdrawn {
                self.sharing.left_at.insert(ran, now);
            } else if cancelled || leader.end.is_none() {
                self.violated(format!("#{seq} {key:?} is {end:?}, though it still wanted the result (P26)"));
            }
        } else if self.sharing.is_detached(key) && self.plan.is_quiet() {
            let is_followed = self.attempts.values().any(|facts| facts.follows == Some(key) && facts.end.is_none());
            if !is_followed && self.sharing.left_at.get(&key).is_none_or(|at| at + ENDED_WITHIN_MS < now) {
                self.violated(format!("#{seq} {key:?} ran on without a follower (P26)"));
            }
        }
    }
}
