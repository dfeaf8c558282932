//! A resolved pipeline: what is submitted, journalled and executed.

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::capabilities::{Capabilities, Capability};
use longshore_protocol::features::{Build, SecretUse};
use longshore_protocol::job::{Delta, Source, StepSpec};
use longshore_protocol::serialize::is_default;
use longshore_protocol::{Blob, BlobHash, StepName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::deferred::Deferred;
use super::retry::Retry;
use super::row_limits::Limit;
use super::rows::{ForEach, RowSource};

/// A resolved pipeline: only the parts that depend on other steps are left to [evaluate](Deferred). Its JSON is
/// submitted over HTTP and journalled.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Pipeline {
    /// The pipeline's display name. Runs are identified by their ids, not by this name.
    pub name: String,
    /// Labels by which the submitter can find the run, such as `branch=main`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// How long the run may take after its submission, in milliseconds. `None`: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// Whether cached steps run even if a cached result exists. Their new results replace the cached ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_cache: bool,
    /// The run's concurrency group. Runs of one group run one after the other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<RunGroup>,
    /// The pipeline's steps. INVARIANT: the steps are in topological order, so a step comes after the steps that it
    /// waits for. [`validate`](super::validate) checks this.
    pub steps: Vec<PlannedStep>,
}

/// A step, or one instance of a matrix step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedStep {
    /// The step's name, which is unique in the pipeline: `build`, or `test[cc=gcc,opt=2]` for a matrix step.
    pub name: StepName,
    /// What the step's container starts from.
    pub parent: Parent,
    /// The steps that this step waits for, including those whose outputs or values it uses. The list has no duplicates
    /// and does not include the parent.
    #[serde(default)]
    pub needs: Vec<StepName>,
    /// What the step runs. `spec.sources` is always empty here: the coordinator fills in the job's sources from
    /// [`PlannedStep::sources`].
    pub spec: StepSpec,
    /// Directories from the submitter's machine that are copied into the step's container.
    #[serde(default)]
    pub sources: Vec<SourceDir>,
    /// The rule for retrying a failed command. Infrastructure failures are retried regardless.
    #[serde(default)]
    pub retry: Retry,
    /// The value of `cache.key`, which is unique in the pipeline. The name of the step's cached snapshot is derived
    /// from this key, from what the step runs, and from the files that it starts with.
    #[serde(default)]
    pub cache_key: Option<String>,
    /// The step's other `cache` settings. `None` if the step has no `cache`, or only a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache: Option<CacheRule>,
    /// When the step's container is saved as a snapshot.
    #[serde(default)]
    pub snapshot: SnapshotRule,
    /// Whether the step runs even if another step failed. The steps that it waits for must still pass.
    #[serde(default)]
    pub keep_going: bool,
    /// Whether the step's own failure counts as a pass, for the run and for the steps that wait for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_failure: bool,
    /// Set if the step waits for approval once it is ready. It holds the question for the approver, or an empty string.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval: Option<String>,
    /// Steps with a higher priority go first, among those of one tenant that wait for the same pool.
    #[serde(default, skip_serializing_if = "is_default")]
    pub priority: i32,
    /// How long the step may wait for a worker once it is ready, in milliseconds. `None`: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue_timeout_ms: Option<u64>,
    /// Limits how many steps of a group run at the same time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<Concurrency>,
    /// Which outcomes of its dependencies let the step run.
    #[serde(default, skip_serializing_if = "When::is_passed")]
    pub when: When,
    /// The outputs of other steps that this step gets. This step waits for each of those steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<PlannedInput>,
    /// The parts of the step that depend on the values and outcomes of other steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deferred: Option<Box<Deferred>>,
    /// The rows that the step runs for. Every step that continues with its files also runs once for each row.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_each: Option<Box<ForEach>>,
}

/// When a step runs. `Failed` and `Always` make it a *clean-up step*, which is not stopped when the run is cancelled
/// for the first time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum When {
    /// The step runs if all of its dependencies passed.
    #[default]
    Passed,
    /// The step runs if one of its dependencies failed.
    Failed,
    /// The step runs regardless of how its dependencies ended.
    Always,
}

impl When {
    /// Whether the step runs only if all its dependencies passed, which means that it is not a clean-up step.
    pub fn is_passed(&self) -> bool {
        *self == Self::Passed
    }
}

/// An input of a step, taken from the outputs of another step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedInput {
    /// The step that produces the outputs.
    pub from: StepName,
    /// The file or directory among the outputs, without a leading `/`; empty for all outputs.
    pub path: String,
    /// The directory that receives the outputs: absolute, without `..`.
    pub target: String,
}

/// A concurrency group of whole runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunGroup {
    /// The group's name. Each tenant has its own groups.
    pub group: String,
    /// Whether this run cancels the group's older runs. It waits for them to end in either case.
    #[serde(default)]
    pub cancel: bool,
    /// What kind of run this is. Runs of different kinds, such as a push and a schedule, wait for each other but do not
    /// cancel each other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
}

/// A step's cache settings other than its [key](PlannedStep::cache_key). The default value corresponds to
/// `cache: true`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CacheRule {
    /// How old a cached result may be, in milliseconds. `None`: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// Patterns of the submitter's files, relative to the pipeline file. The cache key depends on the matching files
    /// instead of on all of the step's sources.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<String>,
    /// The hash of the files that match `files`. `None` until the submitter has read them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files_hash: Option<BlobHash>,
    /// Whether the submitter packs only the files that match `files` into the step's sources.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_files: bool,
}

/// A concurrency group: limits how many of its steps run at the same time, across all runs of a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Concurrency {
    /// The group's name. Each tenant has its own groups.
    pub group: String,
    /// The step starts only while fewer than this many steps of the group are running.
    pub max: u32,
}

/// What a step's container starts from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Parent {
    /// An image, as the user wrote it.
    Image(String),
    /// The files of another step.
    Step(StepName),
}

/// A directory that is copied into a step's container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SourceDir {
    /// The directory's path on the submitter's machine, relative to the pipeline file.
    pub path: String,
    /// Where the directory's content goes in the container: absolute, without `..`.
    pub target: String,
    /// Which of the directory's files are packed. Only the submitter needs this, so it is neither sent nor stored.
    #[serde(skip)]
    pub files: SourceFiles,
    /// Whether the files become part of an image that [leaves the fleet](Pipeline::exported_steps). The coordinator
    /// sets this when it accepts the run. Added in format 13.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exported: bool,
    /// The packed directory. `None` until the submitter has uploaded it.
    #[serde(default)]
    pub blob: Option<Blob>,
    /// The hash of the directory's files without their timestamps, which differ in every checkout. Set only if the
    /// pipeline has cached steps or the directory is uploaded incrementally.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<BlobHash>,
    /// The list of files in `blob`. It is needed to update a cached snapshot that has different source files. Without
    /// it, such a snapshot is a cache miss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest: Option<Blob>,
    /// Incremental uploads with the changes since `blob` was packed, oldest first. If there are any, `content` must be
    /// set to the hash of the files after these changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deltas: Vec<Delta>,
}

/// Which files of a source directory a step gets, apart from those that `.longshoreignore` leaves out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SourceFiles {
    /// Every file in the directory.
    #[default]
    All,
    /// The files that Git tracks, and the untracked files that Git does not ignore.
    Git,
}

impl SourceDir {
    /// The maximum number of deltas (incremental uploads) of a source. A worker reads two blobs for each delta, and
    /// each step of a pipeline lists all of them.
    pub const DELTAS_MAX: usize = 8;

    /// The tar archives and manifests of the directory's full upload and of its incremental uploads.
    pub fn blobs(&self) -> impl Iterator<Item = &Blob> {
        let deltas = self.deltas.iter().flat_map(|delta| [&delta.tar, &delta.manifest]);
        self.blob.iter().chain(&self.manifest).chain(deltas)
    }

    /// Converts the directory to the [`Source`] that is sent to workers in a job. `None` until the directory is packed.
    pub fn packed(&self) -> Option<Source> {
        let (hash, bytes) = self.blob.clone()?;
        let whole = Source::whole(hash, bytes, &self.target);
        Some(Source { manifest: self.manifest.clone(), deltas: self.deltas.clone(), ..whole })
    }

    /// The hash that represents the source in a cache key. `None` until the directory is packed.
    pub fn content_hash(&self) -> Option<&BlobHash> {
        self.content.as_ref().or(self.blob.as_ref().map(|(hash, _)| hash))
    }
}

/// When a passed step gets a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SnapshotRule {
    /// A snapshot is taken if another step or a cache key needs it.
    #[default]
    Auto,
    /// A snapshot is always taken. The step's children then start from the snapshot.
    Always,
}

impl Pipeline {
    /// Whether the pipeline uses a feature that 0.1.0 does not know. Such a pipeline must not be sent to a worker or
    /// coordinator of that version (P28).
    pub fn is_extended(&self) -> bool {
        self.concurrency.is_some()
            || self.steps.iter().any(|step| step.is_evaluated() || !step.spec.features.is_empty())
            || self.has_keys_of_core()
    }

    /// Whether the pipeline uses a feature that a coordinator of 0.2.0 would ignore.
    pub fn is_beyond_second_release(&self) -> bool {
        self.has_keys_of_core() || !Capabilities::of_second_queue().covers(self.needs())
    }

    /// Whether the pipeline uses a feature that a coordinator of 0.3.0 would ignore or misread.
    pub fn is_beyond_third_release(&self) -> bool {
        self.steps.iter().filter_map(|step| step.for_each.as_deref()).any(ForEach::is_beyond_third_release)
            || self.steps.iter().any(|step| step.only_files().is_some())
            || !Capabilities::of_third_release().covers(self.needs())
    }

    /// Whether the pipeline uses a feature that a coordinator of 0.4.0 would misread.
    pub fn is_beyond_fourth_release(&self) -> bool {
        !self.secrets().all(SecretUse::is_stored)
            || self.steps.iter().any(|step| !step.spec.features.shape.datasets.is_empty())
    }

    /// The secrets of all steps.
    pub fn secrets(&self) -> impl Iterator<Item = &SecretUse> {
        self.steps.iter().flat_map(|step| &step.spec.features.secrets)
    }

    /// Whether the pipeline uses keys added in 0.3.0 that only the coordinator needs to understand.
    fn has_keys_of_core(&self) -> bool {
        self.steps.iter().any(|step| step.allow_failure || step.approval.is_some())
    }

    /// The capabilities that a worker needs to run any step of the pipeline. A parent must not leave its files on a
    /// host that cannot run the child, so all steps need the same capabilities.
    pub fn needs(&self) -> Capabilities {
        let has_rows = self.steps.iter().any(|step| step.for_each.is_some());
        let mut deferred = self.steps.iter().filter_map(|step| step.deferred.as_deref());
        let of_run = Capabilities::NONE
            .with_if(self.is_extended(), Capability::Features)
            .with_if(has_rows, Capability::Rows)
            .with_if(self.has_deltas(), Capability::SourceUpdates)
            .with_if(deferred.any(|deferred| deferred.limits.contains_key(&Limit::Gpus)), Capability::Gpus);
        self.steps.iter().fold(of_run, |needs, step| needs.union(step.spec.features.needs()))
    }

    /// Whether any source directory is uploaded incrementally, as changes to an earlier upload.
    pub fn has_deltas(&self) -> bool {
        self.steps.iter().flat_map(|step| &step.sources).any(|source| !source.deltas.is_empty())
    }

    /// The size of the pipeline's commands, environments, uploaded directories and rows. Each blob counts once.
    pub fn bytes(&self) -> u64 {
        let sources = self.steps.iter().flat_map(|step| &step.sources).flat_map(SourceDir::blobs);
        let packs = sources.chain(self.builds().flat_map(|build| &build.blob));
        let blobs: BTreeSet<&Blob> = packs.chain(self.row_blobs()).collect();
        let texts = self.steps.iter().map(|step| step.text_bytes() as u64);
        texts.chain(blobs.into_iter().map(|(_, bytes)| *bytes)).fold(0, u64::saturating_add)
    }

    /// Whether the pipeline refers to files other than the pipeline file.
    pub fn reads_files(&self) -> bool {
        let has_cache_files = |step: &PlannedStep| step.cache.as_ref().is_some_and(|cache| !cache.files.is_empty());
        let mut rows = self.steps.iter().filter_map(|step| step.for_each.as_deref());
        self.builds().next().is_some()
            || rows.any(|rows| matches!(rows.source, RowSource::File { .. }))
            || self.steps.iter().any(|step| !step.sources.is_empty() || has_cache_files(step))
    }

    /// The images that the steps and their services build, including the built images that they are based on.
    pub fn builds(&self) -> impl Iterator<Item = &Build> {
        self.steps.iter().flat_map(|step| step.spec.features.builds()).flat_map(Build::with_parents)
    }

    /// The builds of the steps and their services, mutable so that their blobs can be filled in.
    pub fn builds_mut(&mut self) -> impl Iterator<Item = &mut Build> {
        self.steps.iter_mut().flat_map(|step| step.spec.features.builds_mut())
    }
}

impl PlannedStep {
    /// The size of the step's arguments and environment, of its deferred parts, and of its `for_each`.
    pub(super) fn text_bytes(&self) -> usize {
        let deferred = self.deferred.as_ref().and_then(|deferred| serde_json::to_vec(deferred).ok());
        let for_each = self.for_each.as_ref().and_then(|for_each| serde_json::to_vec(for_each).ok());
        let split = self.spec.features.split.iter().flat_map(|it| it.list.iter().chain([&it.containing]));
        super::limits::text_bytes(&self.spec)
            + split.map(String::len).sum::<usize>()
            + deferred.iter().chain(&for_each).map(Vec::len).sum::<usize>()
    }

    /// Whether the core must look at other steps' results before it runs this one.
    pub fn is_evaluated(&self) -> bool {
        !self.when.is_passed() || !self.inputs.is_empty() || self.deferred.is_some() || self.for_each.is_some()
    }

    /// Whether the step has a computed matrix. Such a step does not run itself: its instances run in its place.
    pub fn is_placeholder(&self) -> bool {
        self.deferred.as_ref().is_some_and(|deferred| deferred.matrix.is_some())
    }

    /// Whether the step's `when` may be true after another step has failed.
    pub fn follows_failures(&self) -> bool {
        !self.when.is_passed() || self.deferred.as_ref().is_some_and(|deferred| !deferred.may_fail.is_empty())
    }

    /// Whether the step may reuse the result of an identical step.
    pub fn is_cached(&self) -> bool {
        self.cache_key.is_some() || self.cache.is_some()
    }

    /// Whether the step's cache key uses `cache.key` or `cache.files` instead of the content of its sources.
    pub fn is_cached_across_sources(&self) -> bool {
        self.cache_key.is_some()
            || self.cache.as_ref().is_some_and(|it| !it.files.is_empty() || it.files_hash.is_some())
    }

    /// Whether the step's own sources become part of an image that leaves the fleet.
    pub fn has_exported_sources(&self) -> bool {
        self.sources.iter().any(|source| source.exported)
    }

    /// The patterns to which the step's sources are limited, if it has `cache.only_files`.
    pub fn only_files(&self) -> Option<&[String]> {
        self.cache.as_ref().filter(|cache| cache.only_files).map(|cache| &cache.files[..])
    }

    /// The steps that the step waits for: the parent first, then `needs`.
    pub fn waits_for(&self) -> impl Iterator<Item = &StepName> {
        let parent = match &self.parent {
            Parent::Step(parent) => Some(parent),
            Parent::Image(_) => None,
        };
        parent.into_iter().chain(&self.needs)
    }
}
