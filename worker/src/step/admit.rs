//! Waits until the host has room for a step, before its container is taken or created.

use longshore_engine::Engine;
use longshore_protocol::InfraStage;

use super::task::{End, Task, unless_stopped};
use crate::limits;
use crate::state::context::Context;
use crate::state::stop::StopReason;

/// Waits for the step's share of the host's memory, CPUs and devices, and stores it in [`Task::room`]. The wait does
/// not count towards the step's timeout.
pub(super) async fn admit<E: Engine>(context: &Context<E>, task: &mut Task) -> Result<(), End> {
    let size = limits::size_of(&task.job.spec);
    let capacity = context.admission.capacity;
    let (mut room, mut admitted) = context.admission.ask(&task.attempt.claim, size);
    if !capacity.holds(size) {
        let (needs, has) = capacity.exceeded_by(size);
        task.note(&format!("warning: the step needs {needs}, and this host has {has}: it runs alone")).await;
    }
    room.devices = if let Ok(devices) = admitted.try_recv() {
        devices
    } else {
        task.note(&format!("waiting until other steps leave room on this host: it needs {size}")).await;
        // Stop waiting for room when the worker shuts down. A stopping worker has no time to run a whole step, so
        // another worker should get the step immediately.
        let admitted = context.shutdown.stopping.run_until_cancelled(admitted);
        let admitted = unless_stopped(&mut task.attempt.stop.clone(), InfraStage::Prepare, admitted).await?;
        admitted.and_then(Result::ok).ok_or_else(|| End::stopped(StopReason::Shutdown, InfraStage::Prepare))?
    };
    if !room.devices.is_empty() {
        let recorded = context.attempts.take_devices(&task.attempt.claim, &room.devices).await;
        recorded.map_err(|error| End::infra(InfraStage::Prepare, format!("the worker's disk: {error}")))?;
    }
    task.room = Some(room);
    Ok(())
}
