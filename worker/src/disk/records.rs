//! What the worker stores on disk about its attempts and parked containers (P9, P10, P19): the entries of the log, and
//! the state that they add up to.

use std::collections::BTreeMap;

use longshore_engine::ContainerName;
use longshore_protocol::event::{AttemptId, AttemptRecord, Finished, Phase, Usage};
use longshore_protocol::features::Outputs;
use longshore_protocol::fit::MadeWith;
use longshore_protocol::job::Job;
use longshore_protocol::observed::Observed;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::{Attempt, ExecutionId, ImageHash, Outcome, SnapshotId};
use serde::{Deserialize, Serialize};

use crate::chain::Chain;
use crate::reports::Inherited;

/// Identifies an attempt within one worker, by its execution id and attempt number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct AttemptKey {
    execution: ExecutionId,
    attempt: Attempt,
}

impl AttemptKey {
    pub(crate) fn new(execution: ExecutionId, attempt: Attempt) -> Self {
        Self { execution, attempt }
    }

    pub(crate) fn of(claim: &AttemptId) -> Self {
        Self::new(claim.execution, claim.attempt)
    }

    pub(super) fn spool_name(self) -> String {
        format!("{}-{}.log", self.execution.to_hex(), self.attempt)
    }
}

/// The id of the attempt that a job describes.
pub(crate) fn attempt_id_of(job: &Job) -> AttemptId {
    AttemptId { run: job.run, execution: job.execution, attempt: job.attempt }
}

/// One change that the worker must still know after a crash.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "entry", rename_all = "snake_case")]
pub(crate) enum Entry {
    /// P4: the worker claimed a job.
    Claimed { job: Box<Job> },
    /// P19: the attempt took over the container in which its parent step ran. From now on the container no longer
    /// counts as a copy of the parent step's files.
    #[serde(rename = "consumed")]
    TookContainer { claim: AttemptId, parked: Box<ParkedContainer> },
    /// The attempt was given these devices. Its container is created next.
    TookDevices { claim: AttemptId, devices: Vec<String> },
    /// The attempt's container had these test reports before the attempt wrote anything.
    FoundReports { claim: AttemptId, reports: Inherited },
    /// The command was started, in a container whose files come from this image.
    Running {
        claim: AttemptId,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        image: Option<ImageHash>,
    },
    /// The attempt was cancelled and its command is being stopped. However the command ends, the outcome is
    /// `cancelled`.
    Cancelled { claim: AttemptId, by: CancelledBy },
    /// The command is being stopped because the worker is shutting down. However the command ends, the attempt is
    /// handed back to the coordinator to be retried.
    HandedBack { claim: AttemptId },
    /// The host was restarted before the attempt had finished. The worker's later processes see no new boot.
    HostRestarted { claim: AttemptId },
    /// P16: the command has ended. The result is recorded before the container is cleaned, because the supervisor then
    /// forgets the result. A commit follows, which the Engine might finish even if the worker dies.
    #[serde(rename = "ended")]
    CommandEnded { claim: AttemptId, ended: Box<CommandResult> },
    /// The worker is about to commit the container that it kept after this attempt.
    Committing { claim: AttemptId },
    /// The attempt finished (P9). If `parked` is set, its container is kept for a child step.
    Finished { finished: Box<Finished>, parked: Option<Box<ParkedContainer>> },
    /// The attempt's record is deleted, because the coordinator has acknowledged its result or told the worker to
    /// abandon it.
    Forgotten { claim: AttemptId },
    /// A container is kept (parked) for a child step. The attempt that ran in it may no longer have a record.
    Parked { parked: Box<ParkedContainer> },
    /// A container that is kept for a child step was committed as this snapshot. Only workers before 0.4.0 wrote this.
    Committed { claim: AttemptId, snapshot: SnapshotId },
    /// A container that was kept for a child step has been removed, or is about to be removed.
    Unparked { claim: AttemptId },
}

/// How a command ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct CommandResult {
    pub(crate) outcome: Outcome,
    pub(crate) exec_ms: u64,
    pub(crate) usage: Option<Usage>,
    /// The command's outputs. The output files are in the blob store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) outputs: Option<Box<Outputs>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) observed: Option<Box<Observed>>,
}

/// A container that is kept so that a child can continue in it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ParkedContainer {
    /// The attempt whose files the container holds.
    pub(crate) claim: AttemptId,
    /// The container's name, which is always that of the attempt for which the container was created.
    #[serde(with = "container_name")]
    pub(crate) container: ContainerName,
    #[serde(flatten)]
    pub(crate) made_with: MadeWith,
    /// The work in the container that has not been committed.
    pub(crate) chain: Chain,
    /// The snapshot with the same files. Only workers before 0.4.0 parked a container that they had committed.
    pub(crate) committed: Option<SnapshotId>,
    /// Whether a commit was begun and might still be running. If so, no child is allowed to continue in the container.
    #[serde(default)]
    pub(crate) committing: bool,
    /// The job's [`may_exchange`](Job::may_exchange), for the snapshot that an eviction makes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) may_exchange: bool,
    /// When the container was parked, ms since the Unix epoch.
    pub(crate) since_ms: u64,
}

/// An attempt that has not finished.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Unfinished {
    pub(crate) job: Job,
    /// P19: the existing container that the attempt took over from its parent or a sibling step, if any.
    pub(crate) taken: Option<ParkedContainer>,
    pub(crate) devices: Vec<String>,
    pub(crate) reports: Option<Inherited>,
    /// Whether the start of the command was recorded. Even if this is false, the command might have started.
    pub(crate) running: bool,
    /// The image that the attempt's files come from, if it was recorded.
    pub(crate) image: Option<ImageHash>,
    pub(crate) cancelled: Option<CancelledBy>,
    pub(crate) handed_back: bool,
    pub(crate) host_restarted: bool,
    /// The command's result, once it has ended. If this is set, a commit of the container might be running.
    pub(crate) ended: Option<CommandResult>,
}

/// The worker's attempts and kept containers, as computed by applying all log entries in order.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Records {
    attempts: BTreeMap<AttemptKey, AttemptState>,
    parked: BTreeMap<AttemptKey, ParkedContainer>,
}

#[derive(Clone, Debug, PartialEq)]
enum AttemptState {
    Unfinished(Box<Unfinished>),
    Finished(Box<Finished>),
}

impl Records {
    /// Applies the next entry. A repeated or late one changes nothing.
    pub(super) fn apply(&mut self, entry: Entry) {
        match entry {
            Entry::Claimed { job } => {
                let key = AttemptKey::of(&attempt_id_of(&job));
                let unfinished = Unfinished {
                    job: *job,
                    taken: None,
                    devices: Vec::new(),
                    reports: None,
                    running: false,
                    image: None,
                    cancelled: None,
                    handed_back: false,
                    host_restarted: false,
                    ended: None,
                };
                self.attempts.insert(key, AttemptState::Unfinished(Box::new(unfinished)));
            }
            Entry::TookContainer { claim, parked } => {
                self.parked.remove(&AttemptKey::of(&parked.claim));
                self.change(&claim, |attempt| attempt.taken = Some(*parked));
            }
            Entry::TookDevices { claim, devices } => self.change(&claim, |attempt| attempt.devices = devices),
            Entry::FoundReports { claim, reports } => self.change(&claim, |attempt| attempt.reports = Some(reports)),
            Entry::Running { claim, image } => self.change(&claim, |attempt| {
                attempt.running = true;
                attempt.image = image;
            }),
            Entry::Cancelled { claim, by } => self.change(&claim, |attempt| attempt.cancelled = Some(by)),
            Entry::HandedBack { claim } => self.change(&claim, |attempt| attempt.handed_back = true),
            Entry::HostRestarted { claim } => self.change(&claim, |attempt| attempt.host_restarted = true),
            Entry::CommandEnded { claim, ended } => self.change(&claim, |attempt| attempt.ended = Some(*ended)),
            Entry::Committing { claim } => {
                if let Some(parked) = self.parked.get_mut(&AttemptKey::of(&claim)) {
                    parked.committing = true;
                }
            }
            Entry::Finished { finished, parked } => {
                if let Some(parked) = parked {
                    self.parked.insert(AttemptKey::of(&parked.claim), *parked);
                }
                self.attempts.insert(AttemptKey::of(&finished.claim), AttemptState::Finished(finished));
            }
            Entry::Forgotten { claim } => {
                self.attempts.remove(&AttemptKey::of(&claim));
            }
            Entry::Parked { parked } => {
                self.parked.insert(AttemptKey::of(&parked.claim), *parked);
            }
            Entry::Committed { claim, snapshot } => {
                if let Some(parked) = self.parked.get_mut(&AttemptKey::of(&claim)) {
                    parked.committed = Some(snapshot);
                    parked.committing = false;
                }
            }
            Entry::Unparked { claim } => {
                self.parked.remove(&AttemptKey::of(&claim));
            }
        }
    }

    fn change(&mut self, claim: &AttemptId, change: impl FnOnce(&mut Unfinished)) {
        if let Some(AttemptState::Unfinished(attempt)) = self.attempts.get_mut(&AttemptKey::of(claim)) {
            change(attempt);
        }
    }

    /// Returns the shortest list of log entries that reproduces this state.
    pub(super) fn to_entries(&self) -> Vec<Entry> {
        let mut entries = Vec::new();
        for attempt in self.attempts.values() {
            match attempt {
                AttemptState::Unfinished(attempt) => {
                    let Unfinished {
                        job,
                        taken,
                        devices,
                        reports,
                        running,
                        image,
                        cancelled,
                        handed_back,
                        host_restarted,
                        ended,
                    } = &**attempt;
                    let claim = attempt_id_of(job);
                    entries.push(Entry::Claimed { job: Box::new(job.clone()) });
                    let taken = taken.clone().map(Box::new);
                    entries.extend(taken.map(|parked| Entry::TookContainer { claim: claim.clone(), parked }));
                    let devices = Some(devices.clone()).filter(|devices| !devices.is_empty());
                    entries.extend(devices.map(|devices| Entry::TookDevices { claim: claim.clone(), devices }));
                    entries
                        .extend(reports.clone().map(|reports| Entry::FoundReports { claim: claim.clone(), reports }));
                    entries.extend(running.then(|| Entry::Running { claim: claim.clone(), image: *image }));
                    let ended = ended.clone().map(Box::new);
                    entries.extend(ended.map(|ended| Entry::CommandEnded { claim: claim.clone(), ended }));
                    entries.extend(handed_back.then(|| Entry::HandedBack { claim: claim.clone() }));
                    entries.extend(host_restarted.then(|| Entry::HostRestarted { claim: claim.clone() }));
                    entries.extend(cancelled.clone().map(|by| Entry::Cancelled { claim, by }));
                }
                AttemptState::Finished(finished) => {
                    // Leave out the attempt's container here. Kept containers get their own entries below, because a
                    // container can outlive its attempt's record.
                    entries.push(Entry::Finished { finished: finished.clone(), parked: None });
                }
            }
        }
        entries.extend(self.parked.values().map(|parked| Entry::Parked { parked: Box::new(parked.clone()) }));
        entries
    }

    /// All attempts that have a record, and whose output files must therefore be kept.
    pub(super) fn keys(&self) -> impl Iterator<Item = AttemptKey> {
        self.attempts.keys().copied()
    }

    /// The finished attempts whose results the coordinator has not acknowledged yet (P9).
    pub(crate) fn finished(&self) -> impl Iterator<Item = &Finished> {
        self.attempts.values().filter_map(|attempt| match attempt {
            AttemptState::Finished(finished) => Some(&**finished),
            AttemptState::Unfinished(_) => None,
        })
    }

    /// Attempts that have not finished.
    pub(crate) fn unfinished(&self) -> impl Iterator<Item = &Unfinished> {
        self.attempts.values().filter_map(|attempt| match attempt {
            AttemptState::Unfinished(attempt) => Some(&**attempt),
            AttemptState::Finished(_) => None,
        })
    }

    /// The containers that are kept (parked) for child steps.
    pub(crate) fn parked(&self) -> impl Iterator<Item = &ParkedContainer> {
        self.parked.values()
    }
}

impl Unfinished {
    /// Describes the attempt as it is reported to the coordinator (P10).
    pub(crate) fn record(&self) -> AttemptRecord {
        let phase = if self.running { Phase::Running } else { Phase::Preparing };
        AttemptRecord { claim: attempt_id_of(&self.job), phase }
    }
}

/// Writes a container's name as text.
mod container_name {
    use longshore_engine::ContainerName;
    use serde::{Deserialize as _, Deserializer, Serializer, de};

    pub(super) fn serialize<S: Serializer>(name: &ContainerName, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(name.as_str())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ContainerName, D::Error> {
        let name = String::deserialize(deserializer)?;
        ContainerName::parse(&name).ok_or_else(|| de::Error::custom(format!("{name:?} is not a container name")))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use longshore_protocol::event::AttemptResult;
    use longshore_protocol::features::Shape;
    use longshore_protocol::fit::MadeWith;
    use longshore_protocol::job::Network;
    use longshore_protocol::job::{Base, Command, Handover, Resources, StepSpec};
    use longshore_protocol::output::Offsets;
    use longshore_protocol::{Epoch, Fence, RunId, Shard, StepName};

    use super::*;

    impl Entry {
        /// The attempt that an entry is about.
        pub(in crate::disk) fn claim(&self) -> AttemptId {
            match self {
                Self::Claimed { job } => attempt_id_of(job),
                Self::Finished { finished, .. } => finished.claim.clone(),
                Self::Parked { parked } => parked.claim.clone(),
                Self::TookContainer { claim, .. }
                | Self::TookDevices { claim, .. }
                | Self::FoundReports { claim, .. }
                | Self::Running { claim, .. }
                | Self::Cancelled { claim, .. }
                | Self::HandedBack { claim }
                | Self::HostRestarted { claim }
                | Self::CommandEnded { claim, .. }
                | Self::Committing { claim }
                | Self::Forgotten { claim }
                | Self::Committed { claim, .. }
                | Self::Unparked { claim } => claim.clone(),
            }
        }
    }

    pub(in crate::disk) fn claimed(step: &str) -> Entry {
        let run = RunId(uuid::Uuid::nil());
        let step = StepName::from(step);
        let spec = StepSpec {
            command: Command::Argv(vec!["true".to_owned()]),
            env: indexmap::IndexMap::default(),
            workdir: None,
            user: None,
            sources: Vec::new(),
            timeout_ms: 1,
            grace_ms: 1,
            output_max: None,
            exclusive: false,
            resources: Resources::default(),
            network: Network::None,
            pool: longshore_protocol::PoolName::default(),
            features: longshore_protocol::features::Features::default(),
        };
        let job = Job {
            run,
            execution: ExecutionId::of_step(run, &step),
            step,
            attempt: Attempt(2),
            shard: Shard(0),
            epoch: Epoch(1),
            tenant: "t".to_owned(),
            spec,
            base: Base::Image { reference: "i".to_owned(), pinned: None },
            handover: Handover::Live,
            hands_over_failed: false,
            may_exchange: true,
            needs: longshore_protocol::capabilities::Capabilities::NONE,
            images: longshore_protocol::pull::ImageRules::default(),
            control: None,
            gather_ms: 0,
            dispatched_at_ms: 1,
        };
        Entry::Claimed { job: Box::new(job) }
    }

    fn finished_of(step: &str) -> Finished {
        let output = Offsets { stdout: 5, stderr: 0 };
        let result = AttemptResult { output, parked: true, ..AttemptResult::bare(Outcome::Passed) };
        Finished { claim: claimed(step).claim(), result }
    }

    pub(crate) fn parked_of(step: &str) -> ParkedContainer {
        let claim = claimed(step).claim();
        let fence = Fence { execution: claim.execution, attempt: claim.attempt, owner: "w".parse().unwrap() };
        ParkedContainer {
            container: ContainerName::of(&fence),
            claim,
            made_with: MadeWith { tenant: "t".to_owned(), network: Network::None, shape: Shape::default() },
            chain: Chain { ran_ms: 7 },
            committed: None,
            committing: false,
            may_exchange: false,
            since_ms: 3,
        }
    }

    #[test]
    fn a_parked_container_has_the_fields_that_releases_wrote() {
        let mut parked = parked_of("a");
        parked.made_with.shape.ulimits.insert("memlock".to_owned(), -1);
        let json = serde_json::to_value(&parked).unwrap();
        let made_with = serde_json::json!([json["tenant"], json["network"], json["shape"]]);
        assert_eq!(made_with, serde_json::json!(["t", "none", {"ulimits": {"memlock": -1}}]));
        assert_eq!(serde_json::from_value::<ParkedContainer>(json).unwrap(), parked);
    }

    /// The entry for a step that has finished and whose container is parked.
    pub(in crate::disk) fn finished(step: &str) -> Entry {
        Entry::Finished { finished: Box::new(finished_of(step)), parked: Some(Box::new(parked_of(step))) }
    }

    fn records_of(entries: impl IntoIterator<Item = Entry>) -> Records {
        let mut records = Records::default();
        entries.into_iter().for_each(|entry| records.apply(entry));
        records
    }

    /// A parent whose container is parked, and a child that takes the container and is cancelled.
    fn history() -> Vec<Entry> {
        let child = claimed("child").claim();
        let ended = CommandResult { outcome: Outcome::Passed, exec_ms: 5, usage: None, outputs: None, observed: None };
        vec![
            claimed("parent"),
            Entry::Running { claim: claimed("parent").claim(), image: Some(ImageHash::of(b"i")) },
            Entry::CommandEnded { claim: claimed("parent").claim(), ended: Box::new(ended) },
            finished("parent"),
            Entry::Committing { claim: claimed("parent").claim() },
            Entry::Committed { claim: claimed("parent").claim(), snapshot: SnapshotId("s".to_owned()) },
            claimed("child"),
            Entry::TookContainer { claim: child.clone(), parked: Box::new(parked_of("parent")) },
            Entry::FoundReports { claim: child.clone(), reports: Inherited::default() },
            Entry::Running { claim: child.clone(), image: None },
            Entry::Cancelled { claim: child.clone(), by: CancelledBy::User },
            Entry::HandedBack { claim: child.clone() },
            Entry::HostRestarted { claim: child.clone() },
            Entry::Forgotten { claim: claimed("parent").claim() },
            finished("child"),
            Entry::Forgotten { claim: child.clone() },
            Entry::Unparked { claim: child },
        ]
    }

    #[test]
    fn p9_every_state_can_be_written_as_entries_and_read_again() {
        let history = history();
        for length in 0..=history.len() {
            let records = records_of(history[..length].iter().cloned());
            assert_eq!(records_of(records.to_entries()), records, "after {length} entries");
        }
        assert_eq!(records_of(history), Records::default());
    }

    #[test]
    fn p19_a_taken_container_belongs_to_the_child_alone() {
        let history = history();
        let records = records_of(history[..6].iter().cloned());
        let parked: Vec<_> = records.parked().collect();
        assert_eq!((&parked[0].committed, parked[0].committing), (&Some(SnapshotId("s".to_owned())), false));
        assert!(records_of(history[..5].iter().cloned()).parked().all(|parked| parked.committing));
        let records = records_of(history[..8].iter().cloned());
        assert_eq!(records.parked().count(), 0);
        let attempts: Vec<_> = records.unfinished().collect();
        assert_eq!(attempts[0].taken.as_ref().map(|parked| &parked.container), Some(&parked_of("parent").container));
        // A late entry about the parent does not give the container back.
        let late = Entry::Committed { claim: claimed("parent").claim(), snapshot: SnapshotId("s".to_owned()) };
        assert_eq!(records_of(history[..8].iter().cloned().chain([late])), records);
    }
}
