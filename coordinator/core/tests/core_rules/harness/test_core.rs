//! The core under test, with its journal and its clock.

use std::collections::BTreeMap;
use std::ops::Deref;

use longshore_core::journal::{
    CacheKey, CacheRecord, Entry, ImageName, ImagePin, Input, Millis, NotPassed, RetryCause, RunOutcome,
};
use longshore_core::view::StepView;
use longshore_core::{Core, CoreConfig, Decision};
use longshore_pipeline::{Pipeline, PlannedStep};
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::{Epoch, Outcome, RunId};

use super::queue::KnownSteps;
use super::rows::{RowStore, shorten};
use super::steps::pipeline;
use super::workers::Sender;

/// The term in which the core leads.
pub(crate) const EPOCH: Epoch = Epoch(7);

/// A core that leads. After every input it replays the journal and compares the states, and checks the queue view.
///
/// Each method that sends the core a message returns the core's decision. The methods for workers' messages are in
/// `workers.rs`. This type derefs to [`Core`], so tests can query the core directly.
pub(crate) struct TestCore {
    core: Core,
    config: CoreConfig,
    pub(crate) now: Millis,
    pub(crate) journal: Vec<(Entry, Millis)>,
    pub(super) senders: BTreeMap<&'static str, Sender>,
    checks_replay: bool,
    known_steps: KnownSteps,
    /// Whether the core has begun without a journal, so that `known_steps` has all steps.
    starts_empty: bool,
    /// What the store would hold.
    pub(crate) records: BTreeMap<CacheKey, CacheRecord>,
    pub(crate) image_pins: BTreeMap<(RunId, ImageName), ImagePin>,
    pub(crate) rows: RowStore,
}

impl Deref for TestCore {
    type Target = Core;

    fn deref(&self) -> &Core {
        &self.core
    }
}

impl TestCore {
    pub(crate) fn new() -> Self {
        Self::with_journal(Vec::new(), true)
    }

    pub(crate) fn with_config(config: CoreConfig) -> Self {
        let mut core = Self { config, ..Self::new() };
        core.restart();
        core
    }

    /// For tests with ten thousand steps, where a replay after every input would take minutes.
    pub(crate) fn without_replay() -> Self {
        Self::with_journal(Vec::new(), false)
    }

    /// A new leader that finds this journal.
    pub(crate) fn from_journal(journal: Vec<(Entry, Millis)>) -> Self {
        Self::with_journal(journal, true)
    }

    fn with_journal(journal: Vec<(Entry, Millis)>, checks_replay: bool) -> Self {
        let core = Core::new(CoreConfig::default());
        let mut core = Self {
            core,
            config: CoreConfig::default(),
            now: 1_000,
            starts_empty: journal.is_empty(),
            journal,
            senders: BTreeMap::new(),
            checks_replay,
            known_steps: KnownSteps::default(),
            records: BTreeMap::new(),
            image_pins: BTreeMap::new(),
            rows: RowStore::default(),
        };
        core.restart();
        core
    }

    /// Sends the core an input. Like the real driver, also answers its requests for cache records, pins and rows.
    pub(crate) fn input(&mut self, input: &Input) -> Decision {
        let mut decision = self.core.apply(input, self.now);
        self.journal.extend(decision.entries.iter().map(|entry| (entry.clone(), self.now)));
        self.save_rows(&decision);
        if self.checks_replay {
            assert_eq!(self.replayed().state(), self.core.state());
            self.known_steps.note(&decision);
        }
        for (key, change) in decision.cache.clone() {
            self.records.extend(change.apply(self.records.get(&key).cloned()).map(|record| (key, record)));
        }
        for (key, change) in decision.image_pins.clone() {
            let pin = change.apply(self.image_pins.remove(&key));
            self.image_pins.extend(pin.map(|pin| (key, pin)));
        }
        let pin = self.core.pin_lookups().next().cloned();
        let pin = pin.map(|key| Input::PinLookedUp { pin: self.image_pins.get(&key).cloned(), key });
        let record = self.core.cache_lookups().next().cloned();
        let record = record.map(|key| Input::LookedUp { record: self.records.get(&key).cloned().map(Box::new), key });
        if let Some(answer) = pin.or(record) {
            let more = self.input(&answer);
            decision.entries.extend(more.entries);
            decision.effects.extend(more.effects);
            decision.comparisons.extend(more.comparisons);
        }
        for wanted in std::mem::take(&mut decision.rows_wanted) {
            let answer = self.rows.answer(wanted.by.run, &wanted.question);
            let more = self.input(&Input::Rows { by: wanted.by, answer });
            decision.entries.extend(more.entries);
            decision.effects.extend(more.effects);
        }
        if self.checks_replay && self.starts_empty {
            self.known_steps.check_queue(&self.core, self.now);
        }
        decision
    }

    fn save_rows(&mut self, decision: &Decision) {
        for (run, view) in decision.touched.iter().filter_map(|(run, at)| Some((*run, self.core.row_view(*run, *at)?)))
        {
            self.rows.results.insert((run, view.of.clone(), view.id), view);
        }
        for entry in &decision.entries {
            if let Entry::RowClosed { run, .. } = entry {
                self.core.forget_closed_rows(*run);
                shorten(&mut self.journal, &mut self.rows);
            }
        }
    }

    /// Another core with the same journal.
    pub(crate) fn replayed(&self) -> Core {
        let mut core = Core::new(self.config.clone());
        for (entry, at) in &self.journal {
            core.replay(entry, *at).unwrap();
        }
        core
    }

    /// The coordinator crashes and starts again. It has lost everything that is not in the journal.
    pub(crate) fn restart(&mut self) -> Decision {
        self.core = self.replayed();
        self.input(&Input::Lead { epoch: EPOCH })
    }

    /// Advances the clock by `count` seconds. Returns the journal entries and effects of all those ticks.
    pub(crate) fn ticks(&mut self, count: u32) -> Decision {
        let mut all = Decision::default();
        for _ in 0..count {
            self.now += 1_000;
            let decision = self.input(&Input::Tick { epoch: EPOCH });
            all.entries.extend(decision.entries);
            all.effects.extend(decision.effects);
        }
        all
    }

    /// Lets time pass until the next backoff or deadline is over.
    pub(crate) fn wake(&mut self) -> Decision {
        self.now = self.core.next_wakeup().expect("a backoff or a deadline is pending");
        self.input(&Input::WakeUp)
    }
}

/// Users submit, cancel and retry runs.
impl TestCore {
    pub(crate) fn submit(&mut self, steps: Vec<PlannedStep>) -> (RunId, Decision) {
        self.submit_for("t", steps)
    }

    pub(crate) fn submit_for(&mut self, tenant: &str, steps: Vec<PlannedStep>) -> (RunId, Decision) {
        let run = RunId::new();
        (run, self.submit_pipeline(run, tenant, pipeline(steps)))
    }

    pub(crate) fn submit_pipeline(&mut self, run: RunId, tenant: &str, pipeline: Pipeline) -> Decision {
        self.input(&Input::Submit { run, tenant: tenant.to_owned(), pipeline: Box::new(pipeline) })
    }

    pub(crate) fn cancel(&mut self, run: RunId) -> Decision {
        self.input(&Input::Cancel { run, by: CancelledBy::User })
    }

    /// Retries the steps of a settled run whose outcome is in `only`. If `only` is empty, retries all steps that did
    /// not pass.
    pub(crate) fn retry(&mut self, run: RunId, only: &[NotPassed]) -> Decision {
        self.input(&Input::Retry { run, only: only.to_vec(), named: Vec::new() })
    }

    pub(crate) fn forget(&mut self, run: RunId) {
        self.core.forget(run);
    }

    pub(crate) fn recall(&mut self, run: RunId, entries: Vec<(Millis, Entry)>) {
        self.core.recall(run, entries).unwrap();
    }
}

/// What people are shown, and why steps were retried.
impl TestCore {
    pub(crate) fn view(&self, run: RunId, step: &str) -> StepView {
        let mut steps = self.core.step_phases(run).filter_map(|(index, _)| self.core.step_view(run, index));
        steps.find(|view| view.step.as_str() == step).expect("the run has this step")
    }

    /// `None` while the step is not settled.
    pub(crate) fn outcome(&self, run: RunId, step: &str) -> Option<Outcome> {
        self.view(run, step).outcome
    }

    /// The step's outcome as it is displayed to users. Empty until the step has settled.
    pub(crate) fn outcome_text(&self, run: RunId, step: &str) -> String {
        self.outcome(run, step).map_or_default(|outcome| outcome.to_string())
    }

    pub(crate) fn run_outcome(&self, run: RunId) -> Option<RunOutcome> {
        self.core.run_summary(run).unwrap().outcome
    }

    /// The causes of all retries in the journal.
    pub(crate) fn retry_causes(&self) -> Vec<RetryCause> {
        let cause = |(entry, _): &(Entry, Millis)| match entry {
            Entry::Retried { because, .. } => Some(*because),
            _ => None,
        };
        self.journal.iter().filter_map(cause).collect()
    }
}
