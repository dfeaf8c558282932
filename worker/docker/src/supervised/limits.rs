//! Changes a container's limits while it runs.

use bollard::models::{ContainerUpdateBody, HostConfig};
use longshore_engine::{ContainerName, EngineError};
use longshore_protocol::job::Resources;

use super::supervisors::Supervisors;
use crate::api::{QUESTION, errors};
use crate::containers::{CPU_PERIOD_US, NO_PIDS_LIMIT, cpu_quota};

/// The memory limit that stands for "unlimited": more than any machine has. The Engine cannot remove a memory limit: 0
/// means "no change" to it, and so does -1 for swap.
const NO_LIMIT_BYTES: i64 = 1 << 60;

/// The combined limit for memory and swap that stands for "unlimited". On cgroup v2 the runtime subtracts the memory
/// limit to get the swap limit, so [`NO_LIMIT_BYTES`] here would turn swap off.
const NO_LIMIT_WITH_SWAP_BYTES: i64 = 2 * NO_LIMIT_BYTES;

/// The value that tells the Engine to remove a CPU quota.
const NO_QUOTA: i64 = -1;

impl Supervisors {
    /// Changes a container's limits. The call takes about 11 ms, so it is made only if something differs.
    pub(crate) async fn set_limits(&self, container: &ContainerName, resources: &Resources) -> Result<(), EngineError> {
        let supervised = self.require(container).await?;
        if let Some(layer) = self.lost_layer(container).await {
            return Err(EngineError::LayerLost { layer });
        }
        if supervised.resources == *resources {
            return Ok(());
        }
        if self.runtime().is_some() {
            // Refuse to change the limits, because gVisor does not support `update`. The step gets a new container
            // instead.
            let reason = "a container under another runtime keeps its limits".to_owned();
            return Err(EngineError::Refused { operation: "update", status: 410, reason });
        }
        let change = change(&supervised.resources, resources);
        let call = self.api.client().update_container(container.as_str(), change);
        self.api.limited("update", QUESTION, call).await.map_err(|error| refused(error, container))?;
        if let Some(supervised) = self.containers().get_mut(container.as_str()) {
            supervised.resources = *resources;
        }
        Ok(())
    }
}

/// Classifies the error from changing a limit. Older workers set `NanoCpus`, which a CPU quota cannot replace. Retrying
/// would not help then, so the error tells the caller to use a new container.
fn refused(error: EngineError, container: &ContainerName) -> EngineError {
    match errors::gone(error, container.as_str()) {
        EngineError::Refused { operation, reason, .. } if reason.contains("NanoCPUs has already been set") => {
            EngineError::Refused { operation, status: 410, reason }
        }
        error => error,
    }
}

/// Returns the update that changes the limits `from` into the limits `to`.
fn change(from: &Resources, to: &Resources) -> ContainerUpdateBody {
    let mut change = ContainerUpdateBody::default();
    // A memory limit is sent even if it is unchanged. On each update, systemd rewrites all limits that it knows about,
    // and runc 1.1 does not tell systemd that swap is disabled. So the container would otherwise get all of the host's
    // swap.
    if from.memory_bytes.is_some() || to.memory_bytes.is_some() {
        let memory = to.memory_bytes.map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
        change.memory = Some(memory.unwrap_or(NO_LIMIT_BYTES));
        // `memory_swap` limits memory and swap together, as it does when a container is created.
        change.memory_swap = Some(memory.unwrap_or(NO_LIMIT_WITH_SWAP_BYTES));
    }
    if from.cpus != to.cpus {
        change.cpu_period = to.cpus.map(|_| CPU_PERIOD_US);
        change.cpu_quota = Some(to.cpus.map_or(NO_QUOTA, cpu_quota));
    }
    if from.pids != to.pids {
        change.pids_limit = Some(to.pids.map_or(NO_PIDS_LIMIT, i64::from));
    }
    change
}

/// The limits of a container, as the Engine reports them: those that it was created with, or that [`change`] has set.
pub(super) fn limits_of(host: &HostConfig) -> Resources {
    // 0 and -1 mean no limit.
    let positive = |value: Option<i64>| value.filter(|value| *value > 0);
    let quota = || Some(positive(host.cpu_quota)? as f64 / positive(host.cpu_period).unwrap_or(CPU_PERIOD_US) as f64);
    // Older workers limited CPUs with `NanoCpus`. Ignore that value if the quota has been removed, because the Engine
    // keeps reporting it.
    let nanos =
        || positive(host.nano_cpus).filter(|_| host.cpu_quota != Some(NO_QUOTA)).map(|nanos| nanos as f64 / 1e9);
    Resources {
        memory_bytes: positive(host.memory)
            .filter(|bytes| *bytes < NO_LIMIT_BYTES)
            .and_then(|bytes| bytes.try_into().ok()),
        cpus: quota().or_else(nanos),
        pids: positive(host.pids_limit).filter(|pids| *pids < NO_PIDS_LIMIT).and_then(|pids| pids.try_into().ok()),
    }
}

#[cfg(test)]
mod tests {
    use longshore_engine::ErrorClass;

    use super::*;

    const TIGHT: Resources = Resources { memory_bytes: Some(64 << 20), cpus: Some(0.5), pids: Some(7) };
    const FREE: Resources = Resources { memory_bytes: None, cpus: None, pids: None };

    #[test]
    fn only_differences_are_changed() {
        let on = change(&FREE, &TIGHT);
        assert_eq!((on.memory, on.memory_swap), (Some(64 << 20), Some(64 << 20)));
        assert_eq!((on.cpu_period, on.cpu_quota, on.pids_limit), (Some(100_000), Some(50_000), Some(7)));
        let pids = change(&FREE, &Resources { pids: Some(8), ..FREE });
        assert_eq!((pids.memory, pids.cpu_quota, pids.pids_limit), (None, None, Some(8)));
    }

    #[test]
    fn swap_stays_off_when_another_limit_changes() {
        for to in [Resources { pids: Some(8), ..TIGHT }, Resources { cpus: None, ..TIGHT }] {
            let other = change(&TIGHT, &to);
            assert_eq!((other.memory, other.memory_swap), (Some(64 << 20), Some(64 << 20)));
        }
    }

    #[test]
    fn removing_a_memory_limit_leaves_swap_on_in_cgroup_v2() {
        let off = change(&TIGHT, &FREE);
        // What runc writes to `memory.swap.max` of cgroup v2 (`ConvertMemorySwapToCgroupV2Value`).
        let swap_max = off.memory_swap.unwrap() - off.memory.unwrap();
        assert!(swap_max > 1 << 50, "{swap_max}");
    }

    #[test]
    fn a_cpu_limit_can_be_removed() {
        let off = change(&TIGHT, &FREE);
        assert_eq!(
            (off.cpu_period, off.cpu_quota, off.nano_cpus, off.pids_limit),
            (None, Some(-1), None, Some(NO_PIDS_LIMIT))
        );
    }

    #[test]
    fn the_limits_of_an_adopted_container_are_known() {
        let host = |resources: &Resources| {
            let change = change(if *resources == FREE { &TIGHT } else { &FREE }, resources);
            HostConfig {
                memory: change.memory,
                cpu_period: Some(change.cpu_period.unwrap_or(100_000)),
                cpu_quota: change.cpu_quota,
                pids_limit: change.pids_limit,
                ..HostConfig::default()
            }
        };
        assert_eq!(limits_of(&host(&TIGHT)), TIGHT);
        assert_eq!(limits_of(&host(&FREE)), FREE);
        assert_eq!(limits_of(&crate::containers::host_config(&TIGHT)), TIGHT);
        // An older worker's container: with its limit, and after that was removed.
        let older = HostConfig { nano_cpus: Some(500_000_000), cpu_quota: Some(0), ..HostConfig::default() };
        assert_eq!(limits_of(&older).cpus, Some(0.5));
        assert_eq!(limits_of(&HostConfig { cpu_quota: Some(-1), ..older }).cpus, None);
    }

    #[test]
    fn a_cpu_limit_of_an_older_worker_is_not_retried() {
        let container = ContainerName::parse("longshore.w.0123456789abcdef0123456789abcdef.1").unwrap();
        let reason = "Conflicting options: CPU Quota cannot be updated as NanoCPUs has already been set".to_owned();
        let error = refused(EngineError::Refused { operation: "update", status: 409, reason }, &container);
        assert_eq!(error.class(), ErrorClass::Host);
    }
}
