//! Makes sure that a step has read the versions of its shared data sets that its run has pinned (P39). The Engine
//! mounts the directories.

use longshore_engine::Engine;
use longshore_protocol::event::Event;
use longshore_protocol::features::DatasetMount;
use longshore_protocol::{InfraStage, Outcome};

use crate::datasets::Freshness;
use crate::state::context::Context;
use crate::step::task::{End, Task, unless_stopped};

/// Ends the attempt before it gets a container, if this host lacks one of its data sets or has another version.
pub(super) async fn check<E: Engine>(context: &Context<E>, task: &Task) -> Result<(), End> {
    check_all(context, task, InfraStage::Prepare).await
}

/// Discards the outcome of a command whose data may have changed while it ran. The fleet then retries the step.
pub(super) async fn unless_changed<E: Engine>(context: &Context<E>, task: &mut Task, end: End) -> End {
    if end.outcome.is_infra() || matches!(end.outcome, Outcome::Cancelled { .. }) {
        return end;
    }
    let Err(void) = check_all(context, task, InfraStage::Exec).await else { return end };
    if let Outcome::Infra { reason, .. } = &void.outcome {
        task.note(reason).await;
    }
    End { may_still_run: true, usage: end.usage, ..void }
}

async fn check_all<E: Engine>(context: &Context<E>, task: &Task, stage: InfraStage) -> Result<(), End> {
    for mount in &task.job.spec.features.shape.datasets {
        let checked = unless_stopped(&mut task.attempt.stop.clone(), stage, check_one(context, mount, stage)).await?;
        let Err(problem) = checked else { continue };
        // The coordinator must learn this before the attempt ends, or it would send the next attempt here too.
        drop(context.reporter.send(Event::DatasetChanged { dataset: mount.name.clone() }).await);
        return Err(
            End::infra(stage, format!("the data set {} on worker {}: {problem}", mount.name, context.id)).outside()
        );
    }
    Ok(())
}

async fn check_one<E: Engine>(context: &Context<E>, mount: &DatasetMount, stage: InfraStage) -> Result<(), String> {
    let has_run = stage == InfraStage::Exec;
    if mount.version.is_none() && has_run {
        return Ok(());
    }
    let (dataset, source) = context.datasets.get(&mount.name).zip(mount.source.as_ref()).ok_or("it is not offered")?;
    if mount.version.is_none() {
        return dataset.check_present().await;
    }
    let stamp = dataset.stamp(if has_run { Freshness::Now } else { Freshness::Recent }).await?;
    match (source.stamp == Some(stamp), has_run) {
        (true, _) => Ok(()),
        (false, true) => Err("its files have changed while the step ran".to_owned()),
        (false, false) => Err("its files have changed since the run began".to_owned()),
    }
}
