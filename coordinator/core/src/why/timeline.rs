//! The timeline of one step, read from its run's journal.

use longshore_pipeline::{Parent, Pipeline, PlannedStep, RowId};
use longshore_protocol::event::AttemptResult;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::{Attempt, ExecutionId, Outcome, PoolName, RunId, StepName, WorkerId};

use super::progress::{Progress, RunProgress};
use super::words::{self, list, time};
use super::{About, TimelineEntry, cache, ended};
use crate::journal::{
    CacheLook, End, Entry, Evaluation, JobQueue, JournaledBase, Millis, NotPassed, OpenedRow, Origin, RetryCause, Runs,
};
use crate::view::Missing;
use crate::view::StepPhase;

/// What the entries of a run say about one step.
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Timeline<'a> {
    pub(super) run: RunId,
    pub(super) entries: Vec<TimelineEntry>,
    pub(super) execution: ExecutionId,
    pub(super) step: &'a PlannedStep,
    /// The step's name. It differs from the name in `step` for an instance of a computed matrix.
    name: StepName,
    /// The step whose files this step continues with.
    parent: Option<ExecutionId>,
    pub(super) progress: RunProgress<'a>,
    /// The current attempt.
    pub(super) attempt: Option<CurrentAttempt<'a>>,
    pub(super) backoff_until: Option<Millis>,
    pub(super) retries: Retries,
    /// Whether the step or its run was cancelled.
    pub(super) cancelled: bool,
    /// The step waits for an approval.
    pub(super) is_asking: bool,
    /// The user has cancelled the step's run.
    run_cancelled: bool,
    /// The step with the same cache key whose result the current attempt is waiting to reuse.
    pub(super) follows: Option<&'a Origin>,
    no_cache: bool,
    /// Whether the step has rows.
    pub(super) has_rows: bool,
}

/// An attempt that has not ended.
#[derive(Clone, Debug)]
pub(super) struct CurrentAttempt<'a> {
    pub(super) number: Attempt,
    pub(super) queue: &'a JobQueue,
    pub(super) dispatched_at: Millis,
    pub(super) owner: Option<&'a WorkerId>,
    accepted_at: Option<Millis>,
    started_at: Option<Millis>,
    cache: Option<&'a CacheLook>,
    not_updated: Option<&'a str>,
}

/// How often the step was retried after infrastructure failures (`fleet`), and by its `retry` rule (`user`).
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Retries {
    pub(super) fleet: u32,
    pub(super) user: u32,
}

impl<'a> Timeline<'a> {
    /// Reads a step's timeline from the journal. `None` if the run has no such step.
    pub(super) fn of(
        run: RunId,
        name: &StepName,
        entries: impl IntoIterator<Item = &'a (Millis, Entry)>,
    ) -> Option<Self> {
        let entries: Vec<_> = entries.into_iter().filter(|(_, entry)| entry.run() == Some(run)).collect();
        let (at, Entry::Submitted { pipeline, .. }) = entries.first()? else { return None };
        let placeholder = entries.iter().find_map(|(_, entry)| {
            let Entry::Evaluated { execution, evaluation, .. } = entry else { return None };
            evaluation.instances().iter().any(|instance| instance.name == *name).then_some(*execution)
        });
        let row = entries.iter().rev().find_map(|(_, entry)| {
            let Entry::RowOpened { opened, .. } = entry else { return None };
            opened.steps.iter().any(|step| step.name == *name).then_some(&**opened)
        });
        let written =
            row.and_then(|_| RowId::of_name(name.as_str())).map_or_else(|| name.clone(), |(member, _)| member);
        let step = pipeline.steps.iter().find(|step| match placeholder {
            Some(execution) => ExecutionId::of_step(run, &step.name) == execution,
            None => step.name == written,
        })?;
        let mut timeline = Self::begin(run, pipeline, step, row, name, *at);
        for (at, entry) in entries[1..].iter().copied().flat_map(|(at, entry)| entry.with_kept(*at)) {
            timeline.follow(at, entry);
        }
        Some(timeline)
    }

    fn begin(
        run: RunId,
        pipeline: &Pipeline,
        step: &'a PlannedStep,
        row: Option<&'a OpenedRow>,
        name: &StepName,
        at: Millis,
    ) -> Self {
        // Resolves a step name from the pipeline. Prefers that step's instance for the same data set row, if there is
        // one.
        let meant = |name: &'a StepName| {
            let of_row = row.and_then(|row| row.steps.iter().find(|step| step.name == row.id().name(name)));
            of_row.map_or_else(|| (ExecutionId::of_step(run, name), name), |step| (step.execution, &step.name))
        };
        let parent = match &step.parent {
            Parent::Step(parent) => Some(meant(parent).0),
            Parent::Image(_) => None,
        };
        let mut timeline = Self {
            run,
            entries: Vec::new(),
            execution: if row.is_some() { meant(&step.name).0 } else { ExecutionId::of_step(run, name) },
            step,
            name: name.clone(),
            parent,
            progress: RunProgress::new(step.waits_for().map(meant)),
            attempt: None,
            backoff_until: None,
            retries: Retries::default(),
            cancelled: false,
            is_asking: false,
            run_cancelled: false,
            follows: None,
            no_cache: pipeline.no_cache,
            has_rows: row.is_none() && has_rows(pipeline, step),
        };
        let needed = list(step.waits_for());
        let needed = if needed.is_empty() { "no other step".to_owned() } else { needed };
        timeline.add(at, About::Asked, format!("the run was submitted; this step waits for {needed}"));
        timeline
    }

    /// What the step is doing.
    pub(super) fn phase(&self) -> StepPhase {
        self.progress.of(self.execution).phase
    }

    pub(super) fn outcome(&self) -> Option<Outcome> {
        self.progress.of(self.execution).outcome.cloned()
    }

    /// The steps that the step waits for and that are not settled.
    pub(super) fn missing_steps(&self) -> Vec<(&'a StepName, Progress<'a>)> {
        self.progress.missing().collect()
    }

    /// The name of the rebuild that is currently restoring the parent step's files, if any.
    pub(super) fn rebuild_of_parent(&self) -> Option<String> {
        let rebuild = self.progress.rebuilds_of(self.parent?).find(|rebuild| !self.progress.is_settled(*rebuild))?;
        Some(self.name_of(rebuild))
    }

    /// P18: whether two attempts must never run at the same time.
    pub(super) fn is_exclusive(&self) -> bool {
        self.step.spec.exclusive
    }

    pub(super) fn pool(&self) -> &'a PoolName {
        &self.step.spec.pool
    }

    /// The name of the step whose files this step continues with; empty if it starts from an image.
    pub(super) fn parent_name(&self) -> &'a str {
        match &self.step.parent {
            Parent::Step(parent) => parent.as_str(),
            Parent::Image(_) => "",
        }
    }

    pub(super) fn add(&mut self, at_ms: Millis, about: About, text: String) {
        self.entries.push(TimelineEntry { at_ms, about, attempt: None, charge: None, cause: None, text });
    }

    pub(super) fn add_of(&mut self, attempt: Attempt, at_ms: Millis, about: About, text: String) {
        let attempt = Some(attempt);
        self.entries.push(TimelineEntry { at_ms, about, attempt, charge: None, cause: None, text });
    }

    /// The name of an execution, such as `build`, or `build~1` for a rebuild. Knows the step itself, the steps it waits
    /// for, and their rebuilds.
    pub(super) fn name_of(&self, execution: ExecutionId) -> String {
        if let Some((of, number)) = self.progress.rebuild(execution) {
            return format!("{}~{number}", self.name_of(of));
        }
        let own = (execution == self.execution).then_some(&self.name);
        own.or_else(|| self.progress.name_of_needed(execution)).map_or_default(ToString::to_string)
    }

    pub(super) fn is_own_or_parent(&self, execution: ExecutionId) -> bool {
        execution == self.execution || Some(execution) == self.parent
    }

    fn follow(&mut self, at: Millis, entry: &'a Entry) {
        self.progress.follow(entry);
        let own = self.execution;
        match entry {
            Entry::CancelAsked { by, .. } => self.run_cancelled(at, by),
            Entry::ClockJumped { by_ms, .. } if self.phase() != StepPhase::Settled => {
                let text = format!(
                    "the coordinator's clock jumped {} by {}, which does not count towards timeouts",
                    if *by_ms < 0 { "back" } else { "ahead" },
                    time(by_ms.unsigned_abs())
                );
                self.add(at, About::Waits, text);
            }
            Entry::RetryAsked { only, steps, .. } => self.reopened(at, only, steps),
            Entry::Settled { execution, outcome, .. } => self.settled(at, *execution, outcome),
            Entry::FilesLost { execution, reason, .. } if self.is_own_or_parent(*execution) => {
                let text = format!("the files of {} were lost: {reason}", self.name_of(*execution));
                self.add(at, About::Files, text);
            }
            Entry::RebuildStarted { execution, rebuild, .. } if self.is_own_or_parent(*execution) => {
                let text = format!("{} rebuilds the files of {}", self.name_of(*rebuild), self.name_of(*execution));
                self.add(at, About::Files, text);
            }
            Entry::StepCancelAsked { execution, .. } if *execution == own => {
                self.cancelled = true;
                self.add(at, About::Cancelled, "the user cancelled this step".to_owned());
            }
            Entry::ApprovalAsked { execution, .. } if *execution == own => {
                self.is_asking = true;
                self.add(at, About::Waits, "it is ready, and needs an approval".to_owned());
            }
            Entry::Approved { execution, by, .. } if *execution == own => {
                self.is_asking = false;
                self.add(at, About::Waits, format!("{} approved it", if by.is_empty() { "the user" } else { by }));
            }
            Entry::RowsPrepared { execution, data, .. } if *execution == own => {
                self.add(at, About::Waits, format!("its rows were read: there are {}", data.count));
            }
            Entry::RowOpened { opened, .. } if opened.kept.is_some() && self.phase() == StepPhase::Settled => {
                self.add(at, About::Asked, "the user retried the row, and this step kept its result".to_owned());
            }
            Entry::RowOpened { opened, .. } if opened.steps.iter().any(|step| step.execution == own) => {
                let again = match (opened.restarts, opened.steps[0].earlier) {
                    (1.., _) => " again, because its files were lost",
                    (0, Some(_)) => " again, because the user retried it",
                    (0, None) => "",
                };
                self.add(at, About::Waits, format!("the row with the key {:?} had its turn{again}", opened.row.key));
            }
            Entry::Evaluated { execution, evaluation, .. } => self.evaluated(at, *execution, evaluation),
            Entry::Dispatched { execution, attempt, queue, base, cache, not_updated, .. } if *execution == own => {
                self.dispatched(at, *attempt, queue, base, cache.as_ref(), not_updated.as_deref());
            }
            Entry::Accepted { execution, attempt, worker, .. } if *execution == own => {
                self.accepted(at, *attempt, worker);
            }
            Entry::Started { execution, attempt, .. } if *execution == own => self.started(at, *attempt),
            Entry::Ended { execution, attempt, end, .. } if *execution == own => self.ended(at, *attempt, end),
            Entry::Retried { execution, because, not_before_ms, .. } if *execution == own => {
                self.retried(at, *because, *not_before_ms);
            }
            Entry::LogClosed { execution, attempt, gap, .. } if *execution == own => {
                if let Some(missing) = Missing::at_end(*gap) {
                    self.add_of(*attempt, at, About::Log, format!("its log ends with a gap: {}", missing.sentence()));
                }
            }
            _ => self.follow_shared(at, entry),
        }
    }

    fn evaluated(&mut self, at: Millis, execution: ExecutionId, evaluation: &'a Evaluation) {
        let run = self.run;
        let names = evaluation.instances().iter().map(|instance| &instance.name);
        if execution == self.execution && matches!(evaluation.runs, Runs::Instances(_)) {
            let instances = if names.len() == 0 { "no instances".to_owned() } else { list(names.clone()) };
            self.add(at, About::Waits, format!("its matrix was computed: it stands for {instances}"));
            self.progress.wait_for(names.map(|name| (ExecutionId::of_step(run, name), name)));
        } else if names.clone().any(|name| *name == self.name) {
            self.add(at, About::Waits, format!("the matrix of {} was computed, with this instance", self.step.name));
        }
    }

    fn accepted(&mut self, at: Millis, attempt: Attempt, worker: &'a WorkerId) {
        let Some(current) = &mut self.attempt else { return };
        current.owner = Some(worker);
        current.accepted_at = Some(at);
        let waited = time(at.saturating_sub(current.dispatched_at));
        let text = format!("{} claimed attempt {attempt} after {waited} in the queue", words::worker(worker));
        self.add_of(attempt, at, About::Claimed, text);
    }

    fn started(&mut self, at: Millis, attempt: Attempt) {
        let Some(current) = &mut self.attempt else { return };
        current.started_at = Some(at);
        let took = time(at.saturating_sub(current.accepted_at.unwrap_or(at)));
        self.add_of(attempt, at, About::Started, format!("its command started; preparing the container took {took}"));
    }

    fn run_cancelled(&mut self, at: Millis, by: &CancelledBy) {
        if self.progress.is_settled(self.execution) {
            return;
        }
        let text = match by {
            CancelledBy::RunTimeout => "the run exceeded its timeout".to_owned(),
            CancelledBy::User => "the user cancelled the run".to_owned(),
            CancelledBy::NewerRun => "a newer run of its concurrency group cancelled the run".to_owned(),
            CancelledBy::Sibling(failed) if failed == self.name.as_str() => return,
            CancelledBy::Sibling(failed) => format!("{failed} failed, which cancels the rest of the run"),
        };
        let spared = match by {
            CancelledBy::Sibling(_) if self.step.follows_failures() => Some("when"),
            CancelledBy::Sibling(_) => self.step.keep_going.then_some("keep_going"),
            CancelledBy::User if std::mem::replace(&mut self.run_cancelled, true) => None,
            _ => (!self.step.when.is_passed()).then_some("when"),
        };
        self.cancelled |= spared.is_none();
        let text = text + &spared.map_or_default(|key| format!(", but not this step ({key})"));
        self.add(at, About::Cancelled, text);
    }

    fn reopened(&mut self, at: Millis, only: &[NotPassed], steps: &[ExecutionId]) {
        self.cancelled = false;
        self.run_cancelled = false;
        if !steps.contains(&self.execution) {
            return;
        }
        self.retries = Retries::default();
        self.attempt = None;
        self.backoff_until = None;
        self.is_asking = false;
        let word = |missed: &NotPassed| match missed {
            NotPassed::Failed => "failed",
            NotPassed::Infra => "infra",
            NotPassed::NotRun => "missing",
        };
        let which = match only {
            // Both patterns mean a retry without a filter. In a run with failed data set rows, the journal records such
            // a retry as `[Infra, NotRun]`.
            [] | [NotPassed::Infra, NotPassed::NotRun] => "it".to_owned(),
            only => format!("the {} steps and those that need them", list(only.iter().map(word))),
        };
        self.add(at, About::Asked, format!("the user retried {which}; earlier retries no longer count"));
    }

    fn dispatched(
        &mut self,
        at: Millis,
        attempt: Attempt,
        queue: &'a JobQueue,
        base: &JournaledBase,
        cache: Option<&'a CacheLook>,
        not_updated: Option<&'a str>,
    ) {
        self.backoff_until = None;
        self.attempt = Some(CurrentAttempt {
            number: attempt,
            queue,
            dispatched_at: at,
            owner: None,
            accepted_at: None,
            started_at: None,
            cache,
            not_updated,
        });
        let because = match (base, queue) {
            (JournaledBase::Parent { .. } | JournaledBase::Snapshot { .. }, JobQueue::Worker(_)) => {
                format!(", which has the files of {}", self.parent_name())
            }
            (JournaledBase::Image { .. }, JobQueue::Worker(_)) if cache.is_some() => {
                ", which has a snapshot for its cache key".to_owned()
            }
            (JournaledBase::Image { .. }, JobQueue::Worker(_)) => ", which has its image or can make it".to_owned(),
            _ => String::new(),
        };
        let text = format!("attempt {attempt} was put on {}{because}", words::queue(queue));
        self.add_of(attempt, at, About::Dispatched, text);
    }

    fn ended(&mut self, at: Millis, attempt: Attempt, end: &'a End) {
        match (end, self.follows) {
            (End::Gone { reason }, Some(_)) => return self.stopped_following(at, attempt, reason),
            (End::Withdrawn, Some(_)) => return self.stopped_following(at, attempt, "it was cancelled"),
            _ => {}
        }
        let current = self.attempt.take();
        if let End::Finished(AttemptResult { outcome: Outcome::Passed, cached: true, .. }) = end {
            let text = "a snapshot was found for its cache key, so nothing had to run".to_owned();
            return self.add_of(attempt, at, About::Cache, text);
        }
        let (owner, started_at) = current.as_ref().map_or((None, None), |current| (current.owner, current.started_at));
        if let (End::Finished(_), Some(current), Some(_)) = (end, &current, started_at)
            && self.step.is_cached()
        {
            let text = match (&self.step.cache_key, current.not_updated) {
                _ if self.no_cache => "it ran because the run was submitted with --no-cache".to_owned(),
                (_, Some(reason)) => {
                    format!("the cached result could not be updated to the sources of this run: {reason}")
                }
                _ if self.step.has_exported_sources() => cache::EXPORTED.to_owned(),
                (Some(key), None) => cache::missed(key, current.cache, owner, self.pool()),
                (None, None) => cache::no_result(self.step),
            };
            self.add_of(attempt, at, About::Cache, text);
        }
        let after = started_at.map_or_default(|started| format!(" after {}", time(at.saturating_sub(started))));
        self.entries.push(TimelineEntry {
            at_ms: at,
            about: About::Ended,
            attempt: Some(attempt),
            charge: ended::charge(end),
            cause: None,
            text: ended::sentence(end, attempt, owner, &after),
        });
    }

    fn stopped_following(&mut self, at: Millis, attempt: Attempt, reason: &str) {
        self.follows = None;
        self.add_of(attempt, at, About::Ended, format!("attempt {attempt} got no result: {reason}"));
    }

    fn retried(&mut self, at: Millis, because: RetryCause, not_before: Millis) {
        self.backoff_until = (not_before > at).then_some(not_before);
        let by = match because {
            RetryCause::Infra => {
                self.retries.fleet += 1;
                format!("the fleet retries it (retry {})", self.retries.fleet)
            }
            RetryCause::User => {
                self.retries.user += 1;
                format!("its `retry` rule retries it (retry {} of {})", self.retries.user, self.step.retry.max)
            }
            RetryCause::Gone => "it is dispatched again".to_owned(),
            RetryCause::Lineage => "it is dispatched again once a host has the files of its parent".to_owned(),
            RetryCause::Control => {
                "it is dispatched again, with a control on the files from before the row's code ran".to_owned()
            }
            RetryCause::HandedBack => "it is dispatched to another worker".to_owned(),
            RetryCause::RateLimited => {
                "it is dispatched again once the registry or another host provides the image".to_owned()
            }
            RetryCause::GoVoid => {
                "it is dispatched again, because the coordinator's permission to start came too late".to_owned()
            }
        };
        let wait = if not_before > at { format!(", after a wait of {}", time(not_before - at)) } else { String::new() };
        self.entries.push(TimelineEntry {
            at_ms: at,
            about: About::Retried,
            attempt: None,
            charge: None,
            cause: Some(because),
            text: format!("{by}{wait}"),
        });
    }
}

/// Whether a step or one of its ancestors has `for_each`.
fn has_rows(pipeline: &Pipeline, step: &PlannedStep) -> bool {
    let mut wanted = &step.name;
    // One backward pass finds all ancestors, because a parent is listed before its children.
    for step in pipeline.steps.iter().rev() {
        match &step.parent {
            _ if step.name != *wanted => {}
            _ if step.for_each.is_some() => return true,
            Parent::Step(parent) => wanted = parent,
            Parent::Image(_) => break,
        }
    }
    false
}
