//! Wakes the API's streams when something of their run was saved, and shows unfinished lines, which are not stored.

use std::collections::{BTreeMap, HashMap};

use longshore_protocol::event::AttemptId;
use longshore_protocol::output::{LineData, Segment};
use longshore_protocol::process::watch;
use longshore_protocol::{Attempt, ExecutionId, RunId, StepName};
use longshore_storage::store::documents::{DocumentChanges, Kind};
use longshore_storage::store::log_rows::Selection;
use longshore_wire::logs::event::PartialLine;
use parking_lot::Mutex;

/// The streams that follow a run. It only signals *that* something was saved: they read the store.
#[derive(Debug, Default)]
pub struct Feed {
    runs: Mutex<HashMap<RunId, watch::Sender<()>>>,
    /// Who waits for documents, by their kind and the first part of their ids.
    documents: Mutex<BTreeMap<(Kind, String), watch::Sender<()>>>,
    /// Unfinished lines, by log.
    partials: Mutex<BTreeMap<LogKey, Vec<Partial>>>,
}

type LogKey = (RunId, ExecutionId, Attempt);

/// The beginning of a line that has not ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partial {
    /// Whose line it is. `line.step` does not say: a rebuild's log has a name of its own.
    pub execution: ExecutionId,
    /// Where the line begins in its stream.
    pub offset: u64,
    /// What there is of it.
    pub line: PartialLine,
}

impl Feed {
    /// Call this *before* the first look at the store. Then whatever is saved between the look and the wait still
    /// counts as a change.
    pub fn subscribe(&self, run: RunId) -> watch::Receiver<()> {
        let mut runs = self.runs.lock();
        // Otherwise the entries of runs that no longer change would stay for ever. Not each time: every sandbox has one.
        if runs.len() == runs.capacity() {
            runs.retain(|_, sender| !sender.is_closed());
        }
        runs.entry(run).or_insert_with(|| watch::Sender::new(())).subscribe()
    }

    /// Wakes those who follow these runs: something of them was saved.
    pub fn saved(&self, changed: impl IntoIterator<Item = RunId>) {
        let mut runs = self.runs.lock();
        for run in changed {
            let Some(sender) = runs.get(&run) else { continue };
            sender.send_replace(());
            if sender.is_closed() {
                runs.remove(&run);
            }
        }
    }

    /// Likewise for the list of repositories, and for a repository's triggers or statuses.
    pub fn subscribe_documents(&self, kind: Kind, repository: &str) -> watch::Receiver<()> {
        let mut all = self.documents.lock();
        all.retain(|_, sender| !sender.is_closed());
        all.entry((kind, repository.to_owned())).or_insert_with(|| watch::Sender::new(())).subscribe()
    }

    /// Wakes those who have work because of these documents.
    pub(crate) fn documents_saved(&self, changes: &DocumentChanges) {
        for ((kind, id), document) in changes {
            let repository = id.split('/').next().unwrap_or_default();
            let (kind, repository) = match (kind, document) {
                (Kind::Repository, _) => (Kind::Repository, ""),
                (Kind::ForgeDelivery | Kind::DueTrigger, Some(_)) => (Kind::DueTrigger, repository),
                (Kind::DueStatus, Some(_)) => (Kind::DueStatus, repository),
                _ => continue,
            };
            if let Some(sender) = self.documents.lock().get(&(kind, repository.to_owned())) {
                sender.send_replace(());
            }
        }
    }

    /// Shows the unfinished lines of a log. INVARIANT: everything before them is readable, and nothing of them is.
    pub fn show(&self, claim: &AttemptId, step: &StepName, partials: &[Segment]) {
        if partials.is_empty() {
            return self.hide(claim);
        }
        let partial = |run: &Segment| Partial {
            execution: claim.execution,
            offset: run.offset,
            line: PartialLine {
                step: step.clone(),
                attempt: claim.attempt,
                stream: run.stream,
                at_ms: run.at_ms,
                data: LineData(run.bytes.clone()),
            },
        };
        self.partials.lock().insert(key(claim), partials.iter().map(partial).collect());
    }

    /// Hides a log's unfinished lines. Call this before the rest of the line, or the log's end, is readable.
    pub(crate) fn hide(&self, claim: &AttemptId) {
        self.partials.lock().remove(&key(claim));
    }

    /// Hides all unfinished lines: this process no longer leads, and receives no more of them.
    pub fn hide_all(&self) {
        self.partials.lock().clear();
    }

    /// The unfinished lines of the selected logs.
    pub fn partials(&self, of: &Selection) -> Vec<Partial> {
        let first = (of.run, ExecutionId(uuid::Uuid::nil()), Attempt(0));
        let partials = self.partials.lock();
        let of_run = partials.range(first..).take_while(|((run, ..), _)| *run == of.run);
        let selected = of_run.filter(|((_, execution, attempt), _)| {
            of.execution.is_none_or(|wanted| wanted == *execution) && of.attempt.is_none_or(|wanted| wanted == *attempt)
        });
        selected.flat_map(|(_, partials)| partials).cloned().collect()
    }
}

fn key(claim: &AttemptId) -> LogKey {
    (claim.run, claim.execution, claim.attempt)
}
