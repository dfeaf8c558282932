//! Stores a run's pipeline compactly in memory. The thousands of steps of a matrix often differ only in name and
//! command, so their other settings are stored once.

use std::collections::BTreeMap;
use std::sync::Arc;

use longshore_pipeline::{
    Concurrency, Deferred, Parent, Pipeline, PlannedInput, PlannedStep, Retry, RowLimits, RunGroup, SnapshotRule,
    SourceDir, When,
};
use longshore_protocol::cache::RecipeHash;
use longshore_protocol::capabilities::{Capabilities, Capability};
use longshore_protocol::job::{Command, StepSpec};
use longshore_protocol::{BlobHash, StepName};

use super::recipes::CacheIdentity;
use crate::journal::PlannedInstance;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CompactPipeline {
    pub(crate) name: String,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) timeout_ms: Option<u64>,
    pub(crate) no_cache: bool,
    pub(crate) group: Option<RunGroup>,
    /// Whether the pipeline uses keys that were added after 0.1.0. If not, its journal entries are interpreted by the
    /// rules of 0.1.0.
    pub(crate) is_extended: bool,
    /// The capabilities that a worker must have to get any of the pipeline's steps (P28).
    pub(crate) needs: Capabilities,
    pub(crate) has_cleanup: bool,
    /// The capabilities that a worker needs in order to obey the pins of all the pipeline's images (P24).
    pub(crate) needs_for_pins: Capabilities,
    /// The step definitions, at the same indices as the run's steps. A rebuild has no definition, so a dummy entry
    /// fills its index if matrix instances were appended after it.
    pub(crate) steps: Vec<CompactStep>,
}

/// A pipeline step, split into its individual settings and those that it shares with other steps ([`Common`]).
#[derive(Clone, Debug, PartialEq, derive_more::Deref)]
pub(crate) struct CompactStep {
    pub(crate) name: StepName,
    /// The step's recipe (its cache key without the image), if the step is cached.
    pub(crate) cached: Option<Box<RecipeHash>>,
    text: Text,
    #[deref(forward)]
    common: Arc<Common>,
}

/// The part of a command that differs from step to step.
#[derive(Clone, Debug, PartialEq)]
enum Text {
    Script(Box<str>),
    Argv(Box<[String]>),
}

/// The settings that many steps can share. The fields have the same meaning as in [`PlannedStep`].
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "they are keys of a file, and independent")]
pub(crate) struct Common {
    /// The step's image. `None` if the step continues with another step's files.
    pub(crate) image: Option<String>,
    /// The step's specification, with an empty command text: see [`CompactStep::whole_spec`].
    pub(crate) spec: StepSpec,
    pub(crate) sources: Vec<SourceDir>,
    /// The hash of the source files of this step and its ancestors. Set only if snapshots with the same cache key can
    /// have different sources (P36).
    pub(crate) seen_sources: Option<BlobHash>,
    /// Whether the step is cached, or a cached step continues with its files.
    pub(crate) is_in_cache_key: bool,
    pub(crate) retry: Retry,
    pub(crate) has_cache_key: bool,
    pub(crate) has_only_files: bool,
    pub(crate) cache_ttl_ms: Option<u64>,
    pub(crate) snapshot: SnapshotRule,
    pub(crate) keep_going: bool,
    pub(crate) allow_failure: bool,
    pub(crate) approval: Option<String>,
    pub(crate) priority: i32,
    pub(crate) queue_timeout_ms: Option<u64>,
    pub(crate) concurrency: Option<Concurrency>,
    pub(crate) when: When,
    /// Whether the step continues when another step fails, because it has `keep_going` or is meant to run after
    /// failures.
    pub(crate) outlives_failures: bool,
    pub(crate) inputs: Vec<PlannedInput>,
    pub(crate) deferred: Option<Box<Deferred>>,
}

impl Common {
    /// Whether the step's command must never run again unless the user asks. The files of such a step are never rebuilt
    /// (P18).
    pub(crate) fn runs_once(&self) -> bool {
        self.spec.exclusive || self.approval.is_some()
    }
}

impl CompactPipeline {
    /// Compacts a pipeline. `cached` has one entry per step: see [`recipes`](super::recipes).
    pub(crate) fn new(tenant: &str, pipeline: &Pipeline, cached: Vec<CacheIdentity>) -> Self {
        let mut steps: Vec<CompactStep> = Vec::with_capacity(pipeline.steps.len());
        for (step, CacheIdentity { recipe: cached, seen_sources, is_in_cache_key }) in pipeline.steps.iter().zip(cached)
        {
            let (text, common) = split(tenant, step, seen_sources, is_in_cache_key);
            // Look for identical settings only in the previous two steps. The instances of a matrix are adjacent, or
            // alternate with the instances of one other matrix.
            let before = steps.iter().rev().take(2).find(|before| *before.common == common);
            let common = before.map_or_else(|| Arc::new(common), |before| Arc::clone(&before.common));
            steps.push(CompactStep { name: step.name.clone(), cached, text, common });
        }
        let mut other_images = pipeline.steps.iter().flat_map(|step| step.spec.features.other_images());
        Self {
            name: pipeline.name.clone(),
            labels: pipeline.labels.clone(),
            timeout_ms: pipeline.timeout_ms,
            no_cache: pipeline.no_cache,
            group: pipeline.concurrency.clone(),
            is_extended: pipeline.is_extended(),
            needs: pipeline.needs(),
            needs_for_pins: Capabilities::of_second_queue().with_if(other_images.next().is_some(), Capability::Pull),
            has_cleanup: pipeline.steps.iter().any(|step| !step.when.is_passed()),
            steps,
        }
    }
}

fn split(tenant: &str, step: &PlannedStep, seen_sources: Option<BlobHash>, is_in_cache_key: bool) -> (Text, Common) {
    let PlannedStep { name: _, parent, needs: _, spec, sources, retry, cache_key, cache, .. } = step;
    let (text, rest) = match &spec.command {
        Command::Script { script, shell } => {
            (Text::Script(Box::from(&**script)), Command::Script { script: String::new(), shell: shell.clone() })
        }
        Command::Argv(argv) => (Text::Argv(Box::from(&**argv)), Command::Argv(Vec::new())),
    };
    let image = match parent {
        Parent::Image(image) => {
            Some(spec.features.build.as_ref().map_or_else(|| image.clone(), |it| it.reference(tenant)))
        }
        Parent::Step(_) => None,
    };
    let keep_going = step.keep_going || !step.when.is_passed();
    let common = Common {
        image,
        spec: StepSpec { command: rest, ..spec.clone() },
        sources: sources.clone(),
        seen_sources,
        is_in_cache_key,
        retry: retry.clone(),
        has_only_files: step.only_files().is_some(),
        has_cache_key: cache_key.is_some(),
        cache_ttl_ms: cache.as_ref().and_then(|cache| cache.ttl_ms),
        snapshot: step.snapshot,
        keep_going,
        allow_failure: step.allow_failure,
        approval: step.approval.clone(),
        priority: step.priority,
        queue_timeout_ms: step.queue_timeout_ms,
        concurrency: step.concurrency.clone(),
        when: step.when,
        outlives_failures: step.keep_going || step.follows_failures(),
        inputs: step.inputs.clone(),
        deferred: step.deferred.clone(),
    };
    (text, common)
}

impl CompactStep {
    /// Whether the step uses other steps' results, so that its expressions must be evaluated before it runs.
    pub(crate) fn uses_results(&self) -> bool {
        !self.when.is_passed() || !self.inputs.is_empty() || self.deferred.is_some()
    }

    /// Whether the step has a matrix that is computed during the run. Such a step runs nothing itself and only waits
    /// for its instances.
    pub(crate) fn is_placeholder(&self) -> bool {
        self.deferred.as_ref().is_some_and(|deferred| deferred.matrix.is_some())
    }

    /// Creates the instances of a computed matrix. Instances with the same image share everything except their names.
    pub(super) fn instances(&self, instances: &[PlannedInstance]) -> Vec<Self> {
        let mut by_image = BTreeMap::new();
        let steps = instances.iter().map(|PlannedInstance { name, image, .. }| {
            let common = by_image.entry(image).or_insert_with(|| {
                let image = image.clone().or_else(|| self.image.clone());
                Arc::new(Common { image, inputs: Vec::new(), deferred: None, ..Common::clone(&self.common) })
            });
            Self {
                name: name.clone(),
                cached: self.cached.clone(),
                text: self.text.clone(),
                common: Arc::clone(common),
            }
        });
        steps.collect()
    }

    /// A copy of this step under another name, for a row.
    pub(super) fn named(&self, name: StepName) -> Self {
        Self { name, ..self.clone() }
    }

    /// Sets the image and limits that come from a row's fields.
    pub(super) fn set(&mut self, image: Option<&String>, limits: Option<RowLimits>) {
        if let Some(image) = image {
            Arc::make_mut(&mut self.common).image = Some(image.clone());
        }
        if let Some(RowLimits { resources, gpus, timeout_ms }) = limits {
            let spec = &mut Arc::make_mut(&mut self.common).spec;
            spec.resources = resources;
            spec.features.shape.gpus = gpus;
            spec.timeout_ms = timeout_ms;
        }
    }

    /// The step's full specification for a job, except for its packed sources.
    pub(crate) fn whole_spec(&self) -> StepSpec {
        let mut spec = self.common.spec.clone();
        match (&self.text, &mut spec.command) {
            (Text::Script(text), Command::Script { script, .. }) => (**text).clone_into(script),
            (Text::Argv(text), Command::Argv(argv)) => *argv = text.to_vec(),
            _ => unreachable!("a text has its command's kind"),
        }
        spec
    }
}
