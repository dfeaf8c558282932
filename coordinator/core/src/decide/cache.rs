//! Cached results (P25): a step whose key has a cache record gets its result without a worker.
//!
//! Cache records are not kept in memory. The core names the cache keys that it needs, and the driver looks them up in
//! the store.

use longshore_pipeline::SnapshotRule;
use longshore_protocol::{EngineId, RunId, SnapshotId};

use super::{Core, Decision};
use crate::journal::{CacheChange, CacheKey, CacheRecord, Millis, Verdict};
use crate::state::{AttemptKey, Stage, is_of_row};

/// The longest time until a new snapshot appears in its worker's heartbeats. During this time, a heartbeat that omits
/// the snapshot does not prove that the snapshot is gone.
const LISTING_DELAY_MS: Millis = 2000;

/// A cache record that is dated further ahead than this was made before the clock was set back, so its age is unknown.
/// A smaller difference can come from the clock of another coordinator.
const AHEAD_MS_MAX: Millis = 60_000;

impl Core {
    /// The cache keys that waiting steps need to have looked up. The driver must answer each key with
    /// [`Input::LookedUp`](crate::journal::Input::LookedUp).
    pub fn cache_lookups(&self) -> impl Iterator<Item = &CacheKey> {
        self.equal.lookups()
    }

    /// Tries to serve a ready step from the cache. Returns `true` if the step needs no job now, because it is waiting
    /// for a cache lookup or for a running step with the same cache key.
    pub(super) fn tries_cache(&mut self, id: RunId, index: usize, now: Millis, out: &mut Decision) -> bool {
        let run = &self.state.runs[&id];
        let may_reuse = !run.pipeline.no_cache && run.steps[index].rebuild_of.is_none();
        let Some(key) = run.cache_key(index).filter(|_| may_reuse) else { return false };
        if self.is_comparing_sources(id, index) || self.follow_running(id, index, &key, now, out) {
            return true;
        }
        if self.equal.has_missed(&key, id, index) {
            return self.defers_to_running(id, index, &key, now);
        }
        self.equal.look_up(key, id, index);
        true
    }

    pub(super) fn on_looked_up(
        &mut self,
        key: &CacheKey,
        record: Option<&CacheRecord>,
        now: Millis,
        out: &mut Decision,
    ) {
        let ahead = record.filter(|record| record.made_at_ms > now + AHEAD_MS_MAX);
        let as_old = ahead.map(|record| CacheRecord { made_at_ms: 0, ..record.clone() });
        let record = as_old.as_ref().or(record);
        for (id, index) in self.equal.looked_up(key) {
            if let Some(snapshot) = record.and_then(|record| self.awaited_snapshot(id, index, record)) {
                self.equal.stop_waiting(id, index);
                self.fleet.awaited_copies.entry(snapshot.clone()).or_default().insert((id, index));
                continue;
            }
            self.changed.insert((id, index));
            let Some(record) = record.filter(|record| self.is_hit(id, index, record, now)) else { continue };
            if record.shared.result.outcome.is_passed() && !self.accepts_sources(id, index, record, out) {
                continue;
            }
            let attempt = self.follow(id, index, record.origin.clone(), record.log.clone(), now, out);
            self.reuse(attempt, record.shared.clone(), now, out);
            if let (Some(snapshot), Some(pushed)) = (&record.shared.result.snapshot, &record.pushed) {
                self.fleet
                    .transfers
                    .add_user(snapshot.clone(), id, Some(index))
                    .pushed
                    .get_or_insert_with(|| pushed.clone());
            }
        }
    }

    /// P7: a record's snapshot, if the record is a hit only while that snapshot exists, and a new leader cannot tell
    /// yet. The step is looked up again when the leader can.
    fn awaited_snapshot<'a>(&self, id: RunId, index: usize, record: &'a CacheRecord) -> Option<&'a SnapshotId> {
        let snapshot = record.shared.result.snapshot.as_ref().filter(|_| self.awaits_lists())?;
        let run = &self.state.runs[&id];
        let planned = run.planned(index);
        let has_other_sources =
            run.required_sources(index).is_some_and(|own| Some(own) != record.shared.sources.as_ref());
        let is_needed = (planned.snapshot == SnapshotRule::Always && !is_of_row(index))
            || (planned.runs_once() && run.steps[index].children > 0)
            || (has_other_sources && record.pushed.is_none())
            || self.restart_outdates(run, index, record);
        let is_known = self.fleet.with_copy(snapshot).any(|worker| self.slots.of_worker(worker).is_some());
        (is_needed && !is_known).then_some(snapshot)
    }

    fn is_hit(&self, id: RunId, index: usize, record: &CacheRecord, now: Millis) -> bool {
        let run = &self.state.runs[&id];
        let planned = run.planned(index);
        let has_children = run.steps[index].children > 0;
        let has_failed = !record.shared.result.outcome.is_passed();
        // Ignore the cache if a later step needs this row's files even after a failure. The cache never holds the files
        // of a failed step, so passed rows would be cache hits while failed rows ran again. The pass rate would then
        // rise with each run.
        let needs_failed_files = is_of_row(index) && run.hands_over_failed_files(index);
        if needs_failed_files || (has_failed && run.retries_failure(index)) || self.restart_outdates(run, index, record)
        {
            return false;
        }
        // Accept a data set row's cached result even if its snapshot was evicted. Otherwise passed rows would run again
        // while failed rows, which have no snapshot, stayed cached.
        let keeps_snapshot = planned.snapshot == SnapshotRule::Always && !is_of_row(index);
        // Neither a person nor a worker of an earlier release can use an image with exchanged layers.
        if record.shared.result.may_be_exchanged
            && (keeps_snapshot || has_children && !self.slots.shares_layers(&record.shared.engine))
        {
            return false;
        }
        let has_files = if keeps_snapshot {
            // Another Engine may have the same name for the exchanged layers of an earlier result.
            self.has_snapshot_on(record, |engine| *engine == record.shared.engine)
        } else if has_children && planned.runs_once() {
            self.has_snapshot(record) // nothing would rebuild it
        } else {
            !has_children || record.shared.result.snapshot.is_some()
        };
        let expired = planned.cache_ttl_ms.is_some_and(|ttl| record.made_at_ms.saturating_add(ttl) <= now);
        let waits = run.cancelled_by(index).is_none() && run.cache_key(index).as_ref() == Some(&record.key);
        waits && (has_files || has_failed) && !expired
    }

    /// Whether a live worker has listed a record's snapshot, or the record is too new for any heartbeat to list the
    /// snapshot.
    pub(super) fn has_snapshot(&self, record: &CacheRecord) -> bool {
        self.has_snapshot_on(record, |_| true)
    }

    /// Like [`has_snapshot`](Self::has_snapshot), but counts the copies on some Engines only.
    fn has_snapshot_on(&self, record: &CacheRecord, counts: impl Fn(&EngineId) -> bool) -> bool {
        let Some(snapshot) = &record.shared.result.snapshot else { return false };
        let unlisted = |worker| {
            self.fleet
                .workers
                .get(worker)
                .is_none_or(|status| status.listed_at_ms < record.made_at_ms + LISTING_DELAY_MS)
        };
        self.fleet.with_copy(snapshot).any(|worker| self.slots.of_worker(worker).is_some_and(|it| counts(&it.engine)))
            || self.slots.beside(&record.shared.engine).any(unlisted)
    }

    /// Updates the cache once an attempt's log is complete. Two kinds of results are cached: the pass of a step that
    /// has a cache key, and the final failure of a data set row.
    pub(super) fn update_record(&self, key: AttemptKey, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&key.run];
        let attempt = self.state.attempt(key);
        let passed = attempt.result().is_some_and(|result| result.outcome.is_passed());
        let is_result = passed || self.is_final_failure_of_row(key);
        // Check whether this attempt is outdated. The user may have retried the step meanwhile, and the step's cache
        // key changes if its inputs do.
        let step = &run.steps[key.step];
        let is_outdated =
            run.pipeline.is_extended && (step.last() != key.attempt || matches!(step.stage, Stage::Waiting { .. }));
        let Some(cache_key) = run.cache_key(key.step).filter(|_| is_result && !is_outdated) else { return };
        let origin = run.origin(key.run, key.step, attempt);
        let log = self.state.attempt_id(key);
        let change = match (self.result_for_key(key), run.steps[key.step].rebuild_of) {
            _ if attempt.follows.is_some() => CacheChange::Used(origin, log),
            (None, _) => return,
            (Some(shared), Some(of)) => {
                let passed = run.steps[of].attempts.last().expect("only a step that passed is rebuilt");
                CacheChange::Rebuilt(run.origin(key.run, of, passed), Box::new(shared))
            }
            (Some(mut shared), None) => {
                shared.result.cached = true;
                let pushed =
                    shared.result.snapshot.as_ref().and_then(|id| self.fleet.transfers.get(id)?.pushed.clone());
                CacheChange::Made(Box::new(CacheRecord {
                    key: cache_key.clone(),
                    origin,
                    made_at_ms: now,
                    shared,
                    log,
                    pushed,
                }))
            }
        };
        out.cache.push((cache_key, change));
    }

    /// Whether an attempt of a row has failed by its own fault, and its `retry` rule allows no further attempt.
    pub(super) fn is_final_failure_of_row(&self, key: AttemptKey) -> bool {
        let attempt = self.state.attempt(key);
        is_of_row(key.step)
            && self.state.step(key.run, key.step).rebuild_of.is_none()
            && attempt.verdict() == Some(Verdict::Failed)
            && self.retry_cause(key.run, key.step, attempt).is_none()
    }
}
