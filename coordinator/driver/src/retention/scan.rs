//! Reads the references of a fleet's unrecorded runs, many small runs at a time and a large run in parts.

use std::collections::VecDeque;

use longshore_core::view::RunSummary;
use longshore_protocol::RunId;
use longshore_storage::store::cleanup::UnrecordedRun;
use longshore_storage::store::{Journals, Store, StoreError};

use super::journal::{Engines, NamedPages};
use super::kept::Named;

/// How many runs are listed at a time.
const RUNS_MAX: u32 = 250;

/// Journals are read together until their runs have this many steps, which bounds the memory that they take.
const STEPS_MAX: u32 = 2000;

/// What a scan finds next.
pub(super) enum Found {
    /// Some of a run's references.
    Named(RunSummary, Named),
    /// All references of this run have been found.
    End(UnrecordedRun),
    /// A run's journal is damaged, so its references are unknown.
    Unreadable(RunId, StoreError),
}

/// One pass over the unrecorded runs.
pub(super) struct Scan<'a> {
    store: &'a dyn Store,
    only_done: bool,
    /// The last run that was listed.
    after: Option<RunId>,
    is_listed: bool,
    waiting: VecDeque<UnrecordedRun>,
    /// How many of the first `waiting` runs have had their journals read.
    read: usize,
    journals: Journals,
    current: Option<(UnrecordedRun, NamedPages)>,
    engines: Engines,
}

impl<'a> Scan<'a> {
    /// Scans all runs that the index cannot speak for, including the open ones.
    pub(super) fn of_all(store: &'a dyn Store) -> Self {
        let (waiting, journals, engines) = Default::default();
        Self {
            store,
            only_done: false,
            after: None,
            is_listed: false,
            waiting,
            read: 0,
            journals,
            current: None,
            engines,
        }
    }

    /// Scans the runs that can be recorded.
    pub(super) fn of_done(store: &'a dyn Store) -> Self {
        Self { only_done: true, ..Self::of_all(store) }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Found>, StoreError> {
        let (run, mut pages) = if let Some(current) = self.current.take() {
            current
        } else {
            let Some(run) = self.next_run().await? else { return Ok(None) };
            match self.journals.remove(&run.summary.run).unwrap_or(Ok(Vec::new())) {
                Ok(entries) => (run.clone(), NamedPages::new(run.summary.run, entries)),
                Err(error) => return Ok(Some(Found::Unreadable(run.summary.run, error))),
            }
        };
        Ok(Some(match pages.next(self.store, &mut self.engines).await {
            Ok(Some(named)) => Found::Named(self.current.insert((run, pages)).0.summary.clone(), named),
            Ok(None) => Found::End(run),
            Err(error @ StoreError::Unreadable { .. }) => Found::Unreadable(run.summary.run, error),
            Err(error) => return Err(error),
        }))
    }

    /// Takes the next run, whose journal is then in `journals`. A run's change number is read before its journal, so the
    /// journal has at least the entries up to that change.
    async fn next_run(&mut self) -> Result<Option<UnrecordedRun>, StoreError> {
        if self.waiting.is_empty() && !self.is_listed {
            self.waiting = self.store.unrecorded_runs(self.only_done, self.after, RUNS_MAX).await?.into();
            self.after = self.waiting.back().map(|run| run.summary.run);
            self.is_listed = self.waiting.len() < RUNS_MAX as usize;
        }
        if self.read == 0 && !self.waiting.is_empty() {
            let mut steps = 0;
            let fitting = self.waiting.iter().take_while(|run| {
                let fits = steps < STEPS_MAX;
                steps += run.summary.steps;
                fits
            });
            let runs: Vec<RunId> = fitting.map(|run| run.summary.run).collect();
            self.read = runs.len();
            self.journals = self.store.journals(&runs).await?;
            self.engines = Engines::default();
            let workers = self.engines.unknown_in(self.journals.values().flatten().flatten());
            self.engines.read(self.store, workers).await?;
        }
        self.read = self.read.saturating_sub(1);
        Ok(self.waiting.pop_front())
    }
}
