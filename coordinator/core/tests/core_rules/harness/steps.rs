//! The steps and pipelines that tests submit.

use longshore_pipeline::{CacheRule, Concurrency, Parent, Pipeline, PlannedStep, Retry, SnapshotRule, When};
use longshore_protocol::PoolName;
use longshore_protocol::features::{Build, Features};
use longshore_protocol::job::{Command, Network, Resources, StepSpec};

pub(crate) fn pipeline(steps: Vec<PlannedStep>) -> Pipeline {
    Pipeline { name: "p".to_owned(), labels: [].into(), timeout_ms: None, no_cache: false, concurrency: None, steps }
}

/// A step that starts from an image and waits for no other.
pub(crate) fn step(name: &str) -> PlannedStep {
    PlannedStep {
        name: name.into(),
        parent: Parent::Image("base".to_owned()),
        needs: Vec::new(),
        spec: StepSpec {
            command: Command::Argv(vec!["true".to_owned()]),
            env: std::iter::empty().collect(),
            workdir: None,
            user: None,
            sources: Vec::new(),
            timeout_ms: 1_000,
            grace_ms: 1_000,
            output_max: None,
            exclusive: false,
            resources: Resources::default(),
            network: Network::default(),
            pool: PoolName::default(),
            features: Features::default(),
        },
        sources: Vec::new(),
        retry: Retry::default(),
        cache_key: None,
        cache: None,
        snapshot: SnapshotRule::Auto,
        allow_failure: false,
        approval: None,
        keep_going: false,
        priority: 0,
        queue_timeout_ms: None,
        concurrency: None,
        when: When::Passed,
        inputs: Vec::new(),
        deferred: None,
        for_each: None,
    }
}

/// A step that continues with its parent's files.
pub(crate) fn child(name: &str, parent: &str) -> PlannedStep {
    PlannedStep { parent: Parent::Step(parent.into()), ..step(name) }
}

/// A step that waits for others, and starts from an image.
pub(crate) fn after(name: &str, others: &[&str]) -> PlannedStep {
    PlannedStep { needs: others.iter().map(|other| (*other).into()).collect(), ..step(name) }
}

/// A step that continues with its parent's files, and waits for another step too.
pub(crate) fn child_after(name: &str, parent: &str, other: &str) -> PlannedStep {
    PlannedStep { needs: vec![other.into()], ..child(name, parent) }
}

pub(crate) fn keep_going(step: PlannedStep) -> PlannedStep {
    PlannedStep { keep_going: true, ..step }
}

/// Adds a `retry` rule that retries every failure without a delay.
pub(crate) fn with_retries(max: u32, step: PlannedStep) -> PlannedStep {
    PlannedStep { retry: Retry::times(max), ..step }
}

pub(crate) fn with_cache_key(step: PlannedStep) -> PlannedStep {
    PlannedStep { cache_key: Some("k".to_owned()), ..step }
}

/// Puts the step in concurrency group `g`, of which at most `max` steps run at a time.
pub(crate) fn grouped(max: u32, step: PlannedStep) -> PlannedStep {
    PlannedStep { concurrency: Some(Concurrency { group: "g".to_owned(), max }), ..step }
}

/// Gives the step an image that is built on top of another built image, which needs a worker of version 0.3.0.
pub(crate) fn on_chained_build(mut step: PlannedStep) -> PlannedStep {
    step.spec.features.build = Some(Box::new(Build { from: vec![Build::default()], ..Build::default() }));
    step
}

/// Sets `cache: true` on the step.
pub(crate) fn cached(step: PlannedStep) -> PlannedStep {
    PlannedStep { cache: Some(CacheRule::default()), ..step }
}
