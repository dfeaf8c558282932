//! The limits that an operator gives the steps of a host.

use std::fs;

use longshore_engine::{EngineInfo, Unenforced};
use longshore_protocol::capacity::{Size, millicpus};
use longshore_protocol::job::{Resources, StepSpec};
use longshore_protocol::observed::{LimitHit, LimitKind};

use crate::error::WorkerError;

/// A step's default process limit is at least this number, or half of the kernel's maximum if that is less. Builds,
/// browsers and JVMs have thousands of threads.
const PIDS_MIN: u32 = 4096;

/// The limits of one container. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Limits {
    /// The limits that the kernel enforces.
    pub resources: Resources,
    /// How many bytes a step's command may write. Services have no such limit.
    pub disk_bytes: Option<u64>,
}

/// The default and maximum limits for the steps and services on a host.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct HostLimits {
    /// The limits for steps and services that set none. If a limit has no default, the maximum applies.
    pub default: Limits,
    /// A step or service that asks for more than these limits is refused.
    pub max: Limits,
    /// A container is killed only at this multiple of the memory that it asks for, or at the maximum.
    pub memory_headroom: Option<f64>,
    /// The process limit for containers that get no other. Nobody has asked for it, so an Engine may lack it.
    pub share_of_pids: Option<u32>,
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

    /// Finds the first limit that exceeds its counterpart in `max`, and returns both values.
    pub fn above(&self, max: &Self) -> Option<(LimitHit, LimitHit)> {
        let kinds = [LimitKind::Memory, LimitKind::Cpus, LimitKind::Pids, LimitKind::Disk];
        kinds.into_iter().filter_map(|kind| self.get(kind).zip(max.get(kind))).find(|(own, max)| own.value > max.value)
    }

    /// Finds the first limit that an Engine would drop, and the cause.
    fn unenforced(&self, engine: &EngineInfo) -> Option<(LimitHit, Unenforced)> {
        // No container can use more CPUs than its host has.
        let has_all_cpus = self.resources.cpus.zip(engine.cpus).is_some_and(|(own, all)| own >= f64::from(all));
        let mut causes = engine.unenforced.iter().filter(|cause| !(has_all_cpus && **cause == Unenforced::Cpus));
        causes.find_map(|cause| Some((self.get(cause.limit())?, *cause)))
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

/// The capacity that a step takes up on its host. As in the coordinator, a limit that the step did not ask for counts
/// as zero.
pub(crate) fn size_of(step: &StepSpec) -> Size {
    step.features.own_size.as_deref().copied().unwrap_or_else(|| Size::of(step))
}

/// If a step or one of its services has a limit that the Engine would drop, returns the cause and a hint.
pub(crate) fn unenforced(step: &StepSpec, engine: &EngineInfo) -> Option<String> {
    containers_of(step).find_map(|(who, limits)| {
        let (limit, cause) = limits.unenforced(engine)?;
        Some(format!("{who} has `{limit}`, and {cause}: {}, and restart the worker; or remove the limit", cause.hint()))
    })
}

/// The limits of a step and of each of its services, with their names for a message.
fn containers_of(step: &StepSpec) -> impl Iterator<Item = (String, Limits)> {
    let of_service = |resources| Limits { resources, disk_bytes: None };
    let services = step.features.services.iter();
    let services = services.map(move |it| (format!("the service `{}`", it.name), of_service(it.resources)));
    [("the step".to_owned(), Limits::of(step))].into_iter().chain(services)
}

impl HostLimits {
    /// Divides three quarters of the kernel's maximum number of processes among the slots.
    #[must_use]
    pub fn with_share_of_pids(mut self, slots: u32) -> Self {
        let read = |name| fs::read_to_string(format!("/proc/sys/kernel/{name}")).ok()?.trim().parse::<u32>().ok();
        let all = ["pid_max", "threads-max"].into_iter().filter_map(read).min();
        self.share_of_pids = all.map(|all| (all / 4 * 3 / slots.max(1)).max(PIDS_MIN.min(all / 2)));
        self
    }

    /// Refuses an operator's limit that the Engine would drop, because every step would get that limit.
    pub(crate) fn on_engine(self, engine: &EngineInfo) -> Result<Self, WorkerError> {
        for (flag, limits) in [("--default-limits", self.default), ("--max-limits", self.max)] {
            if let Some((limit, cause)) = limits.unenforced(engine) {
                return Err(WorkerError::UnenforcedLimit { flag, limit, cause });
            }
        }
        let share_of_pids = self.share_of_pids.filter(|_| !engine.unenforced.contains(&Unenforced::Pids));
        Ok(Self { share_of_pids, ..self })
    }

    /// Fills in the limits that a step and its services have not set, and adds the headroom. Call this only once.
    /// A sandbox without a memory limit has asked for the maximum.
    pub(crate) fn fill(&self, step: &mut StepSpec) {
        let asked = Size::of(step);
        if step.features.sandbox.is_some() {
            step.resources.memory_bytes = step.resources.memory_bytes.or(self.max.resources.memory_bytes);
        }
        let share =
            Limits { resources: Resources { pids: self.share_of_pids, ..Resources::default() }, disk_bytes: None };
        let filled = |mut limits: Limits| {
            limits.resources.memory_bytes = limits.resources.memory_bytes.map(|bytes| self.with_headroom(bytes));
            limits.or(self.default).or(self.max).or(share)
        };
        Limits { resources: step.resources, disk_bytes: step.features.disk_bytes } = filled(Limits::of(step));
        for service in &mut step.features.services {
            service.resources = filled(Limits { resources: service.resources, disk_bytes: None }).resources;
        }
        step.features.own_size = (Size::of(step) != asked).then(|| Box::new(asked));
    }

    /// Whether a [filled](Self::fill) step has asked for more memory than this, not counting its services.
    pub(crate) fn is_below_request(&self, step: &StepSpec, bytes: u64) -> bool {
        bytes < size_of(step).memory_bytes && step.resources.memory_bytes > Some(self.with_headroom(bytes))
    }

    /// A request above the maximum stays as it is, so that it is refused.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the factor is positive")]
    fn with_headroom(&self, asked: u64) -> u64 {
        let raised = self.memory_headroom.map_or(asked, |factor| (asked as f64 * factor) as u64);
        raised.min(self.max.resources.memory_bytes.unwrap_or(u64::MAX)).max(asked)
    }

    /// If a step or one of its services asks for more than the maximum, returns a message for the step's author.
    pub(crate) fn excess(&self, step: &StepSpec) -> Option<String> {
        containers_of(step).find_map(|(who, limits)| {
            let (own, max) = limits.above(&self.max)?;
            Some(format!("{who} has `{own}`, and this host allows at most `{max}` (--max-limits)"))
        })
    }
}
