//! Wakes the readers of runs and the consumers of [queues](crate::queue) after a transaction. Also holds unfinished log
//! lines, which are not stored.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

use longshore_protocol::event::AttemptId;
use longshore_protocol::output::{LineData, Segment};
use longshore_protocol::process::watch;
use longshore_protocol::{ExecutionId, RunId, StepName};
use longshore_storage::store::documents::{DocumentChanges, Kind};
use longshore_storage::store::log_rows::Selection;
use longshore_wire::logs::event::PartialLine;
use parking_lot::Mutex;

use crate::followers::Followers;
use crate::step_feed::StepFeed;

/// Notifies subscribers of saved changes. A notification carries no data: the subscriber reads the store.
#[derive(Debug, Default)]
pub struct Feed {
    runs: Mutex<Subscribers<RunId>>,
    /// The readers that care about only one execution's logs. A run can have thousands of logs that grow all the time.
    logs: Mutex<Subscribers<ExecutionId>>,
    /// The consumers that are waiting for documents.
    documents: Mutex<BTreeMap<Subject, watch::Sender<()>>>,
    /// Unfinished lines, by log.
    partials: Mutex<BTreeMap<AttemptId, Vec<Partial>>>,
    /// Who follows which logs.
    pub followers: Followers,
    /// The first steps of the runs that somebody watches.
    pub first_steps: StepFeed,
}

/// The subscribers of each run, or of each execution.
#[derive(Debug)]
struct Subscribers<K>(HashMap<K, watch::Sender<()>>);

impl<K> Default for Subscribers<K> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<K: Eq + Hash> Subscribers<K> {
    fn subscribe(&mut self, key: K) -> watch::Receiver<()> {
        let Self(senders) = self;
        // Drop entries without subscribers, or those of finished runs would stay forever. Do so only when the map is
        // full, because every sandbox has an entry and the scan can be long.
        if senders.len() == senders.capacity() {
            senders.retain(|_, sender| !sender.is_closed());
            // Leave room for as many again, so that the next scan is far away even if this one has freed little.
            senders.reserve(senders.len());
        }
        senders.entry(key).or_insert_with(|| watch::Sender::new(())).subscribe()
    }

    fn wake(&mut self, changed: impl IntoIterator<Item = K>) {
        for key in changed {
            let Some(sender) = self.0.get(&key) else { continue };
            sender.send_replace(());
            if sender.is_closed() {
                self.0.remove(&key);
            }
        }
    }
}

/// A kind of stored change that somebody subscribes to, such as a queue's [consumer](crate::queue::Consumer).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// Any repository that is added, changed or removed.
    Repositories,
    /// New deliveries for the outgoing webhook with this id.
    Deliveries(String),
    /// New events, and new deliveries from the Git host, for the repository with this id.
    Events(String),
    /// New commit statuses for the repository with this id.
    Statuses(String),
    /// The operator's policy.
    Policy,
}

/// The beginning of a line that has not ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partial {
    /// The execution that printed the line. `line.step` does not identify the execution: when a step runs again to
    /// rebuild its snapshot, that log has a different name from the step.
    pub execution: ExecutionId,
    /// Where the line begins in its stream.
    pub offset: u64,
    /// The part of the line that has arrived.
    pub line: PartialLine,
}

impl Feed {
    /// Subscribes to the changes of a run. Call this *before* reading the store, so that no change is missed between
    /// the read and the wait.
    pub fn subscribe(&self, run: RunId) -> watch::Receiver<()> {
        self.runs.lock().subscribe(run)
    }

    /// Like [`subscribe`](Self::subscribe), but only for the logs and the view of one execution.
    pub fn subscribe_log(&self, execution: ExecutionId) -> watch::Receiver<()> {
        self.logs.lock().subscribe(execution)
    }

    /// Wakes the subscribers of runs whose changes were just saved.
    pub fn saved(&self, changed: impl IntoIterator<Item = RunId>) {
        self.runs.lock().wake(changed);
    }

    /// Wakes the subscribers of executions whose logs or views were just saved.
    pub(crate) fn logs_saved(&self, changed: impl IntoIterator<Item = ExecutionId>) {
        self.logs.lock().wake(changed);
    }

    /// Subscribes to saved documents. Call this before reading the store, so that no change is missed.
    pub fn subscribe_documents(&self, subject: Subject) -> watch::Receiver<()> {
        let mut all = self.documents.lock();
        all.retain(|_, sender| !sender.is_closed());
        all.entry(subject).or_insert_with(|| watch::Sender::new(())).subscribe()
    }

    /// Wakes the subscribers that these changes concern.
    pub(crate) fn documents_saved(&self, changes: &DocumentChanges) {
        for ((kind, id), document) in changes {
            let owner = || id.split('/').next().unwrap_or_default().to_owned();
            let subject = match (kind, document) {
                (Kind::Repository, _) => Subject::Repositories,
                (Kind::Policy, _) => Subject::Policy,
                (Kind::DueDelivery, Some(_)) => Subject::Deliveries(owner()),
                (Kind::ForgeDelivery | Kind::DueTrigger, Some(_)) => Subject::Events(owner()),
                (Kind::DueStatus, Some(_)) => Subject::Statuses(owner()),
                _ => continue,
            };
            if let Some(sender) = self.documents.lock().get(&subject) {
                sender.send_replace(());
            }
        }
    }

    /// Shows a log's unfinished lines to readers. INVARIANT: all output before these lines is already in the store, and
    /// no part of these lines is in the store yet.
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
        self.partials.lock().insert(claim.clone(), partials.iter().map(partial).collect());
    }

    /// Stops showing a log's unfinished lines. Call this before readers can see the completed line or the end of the
    /// log.
    pub(crate) fn hide(&self, claim: &AttemptId) {
        self.partials.lock().remove(claim);
    }

    /// Hides all unfinished lines. Call this when the process loses leadership, and so stops receiving output.
    pub fn hide_all(&self) {
        self.partials.lock().clear();
    }

    /// The unfinished lines of the selected logs.
    pub fn partials(&self, of: &Selection) -> Vec<Partial> {
        let partials = self.partials.lock();
        let of_run = partials.range(AttemptId::all_of(of.run));
        let selected = of_run.filter(|(AttemptId { execution, attempt, .. }, _)| {
            of.execution.is_none_or(|wanted| wanted == *execution) && of.attempt.is_none_or(|wanted| wanted == *attempt)
        });
        selected.flat_map(|(_, partials)| partials).cloned().collect()
    }
}
