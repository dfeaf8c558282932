//! The limits that an operator gives the steps of a host.

use std::fs;

use longshore_protocol::capacity::{Size, millicpus};
use longshore_protocol::job::{Resources, StepSpec};
use longshore_protocol::observed::{LimitHit, LimitKind};

/// A step's default `pids` is never lower: builds, browsers and JVMs have thousands of threads.
const PIDS_MIN: u32 = 4096;

/// The limits of one container. `None`: there is none.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Limits {
    /// Those that the kernel enforces.
    pub resources: Resources,
    /// What a step's command may write. Services have no such limit.
    pub disk_bytes: Option<u64>,
}

/// What the steps and services of a host get.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct HostLimits {
    /// For those that do not say. Where it has nothing, they get the maximum.
    pub default: Limits,
    /// One that asks for more is refused.
    pub max: Limits,
}

impl Limits {
    pub(crate) fn of(step: &StepSpec) -> Self {
        Self { resources: step.resources, disk_bytes: step.features.disk_bytes }
    }

    pub(crate) fn get(&self, limit: LimitKind) -> Option<LimitHit> {
        let value = match limit {
            LimitKind::Memory => self.resources.memory_bytes,
            LimitKind::Cpus => self.resources.cpus.map(millicpus),
            LimitKind::Pids => self.resources.pids.map(u64::from),
            LimitKind::Disk => self.disk_bytes,
            LimitKind::OutputMax | LimitKind::Unknown => None,
        };
        Some(LimitHit { limit, value: value? })
    }

    /// The first of its limits that is above the same one of `max`, and that one.
    pub fn above(&self, max: &Self) -> Option<(LimitHit, LimitHit)> {
        let kinds = [LimitKind::Memory, LimitKind::Cpus, LimitKind::Pids, LimitKind::Disk];
        kinds.into_iter().filter_map(|kind| self.get(kind).zip(max.get(kind))).find(|(own, max)| own.value > max.value)
    }

    fn or(self, other: Self) -> Self {
        let Resources { memory_bytes, cpus, pids } = self.resources;
        let theirs = other.resources;
        let resources = Resources {
            memory_bytes: memory_bytes.or(theirs.memory_bytes),
            cpus: cpus.or(theirs.cpus),
            pids: pids.or(theirs.pids),
        };
        Self { resources, disk_bytes: self.disk_bytes.or(other.disk_bytes) }
    }
}

/// The room that a step takes on its host. As for the coordinator, a limit that it did not ask for counts as nothing.
pub(crate) fn size_of(step: &StepSpec) -> Size {
    step.features.own_size.as_deref().copied().unwrap_or_else(|| Size::of(step))
}

impl HostLimits {
    /// Unless the operator says how many, the slots share three quarters of the processes that this kernel can have.
    #[must_use]
    pub fn with_share_of_pids(mut self, slots: u32) -> Self {
        let read = |name| fs::read_to_string(format!("/proc/sys/kernel/{name}")).ok()?.trim().parse::<u32>().ok();
        let all = ["pid_max", "threads-max"].into_iter().filter_map(read).min();
        let share = all.map(|all| (all / 4 * 3 / slots.max(1)).max(PIDS_MIN.min(all / 2)));
        self.default.resources.pids = self.default.resources.pids.or(self.max.resources.pids).or(share);
        self
    }

    /// Gives a step and its services the limits that they do not have.
    pub(crate) fn fill(&self, step: &mut StepSpec) {
        let asked = Size::of(step);
        let filled = |limits: Limits| limits.or(self.default).or(self.max);
        Limits { resources: step.resources, disk_bytes: step.features.disk_bytes } = filled(Limits::of(step));
        for service in &mut step.features.services {
            service.resources = filled(Limits { resources: service.resources, disk_bytes: None }).resources;
        }
        step.features.own_size = (Size::of(step) != asked).then(|| Box::new(asked));
    }

    /// What a step or one of its services asks for beyond the maximum, for its author.
    pub(crate) fn excess(&self, step: &StepSpec) -> Option<String> {
        let of_service = |resources| Limits { resources, disk_bytes: None };
        let services =
            step.features.services.iter().map(|it| (format!("the service `{}`", it.name), of_service(it.resources)));
        let mut all = [("the step".to_owned(), Limits::of(step))].into_iter().chain(services);
        all.find_map(|(who, limits)| {
            let (own, max) = limits.above(&self.max)?;
            Some(format!("{who} has `{own}`, and this host allows at most `{max}` (--max-limits)"))
        })
    }
}
