//! The resource limits that an Engine may be unable to enforce.

use longshore_protocol::observed::LimitKind;

/// A limit that an Engine accepts, and then drops with only a warning. It is displayed as the cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
pub enum Unenforced {
    /// The Engine cannot limit memory at all.
    #[strum(to_string = "the Engine cannot enforce `memory`, because it lacks the memory cgroup")]
    Memory,
    /// The Engine limits memory but not swap, and its host may have swap.
    #[strum(to_string = "the Engine cannot enforce `memory`, because it cannot limit swap")]
    Swap,
    /// The Engine cannot set a CPU quota.
    #[strum(to_string = "the Engine cannot enforce `cpus`, because it lacks the CPU quotas of the cpu cgroup")]
    Cpus,
    /// The Engine cannot limit the number of processes.
    #[strum(to_string = "the Engine cannot enforce `pids`, because it lacks the pids cgroup")]
    Pids,
}

impl Unenforced {
    /// The limit of a step that has no effect.
    pub fn limit(self) -> LimitKind {
        match self {
            Self::Memory | Self::Swap => LimitKind::Memory,
            Self::Cpus => LimitKind::Cpus,
            Self::Pids => LimitKind::Pids,
        }
    }

    /// What the host's operator can do about it.
    pub fn hint(self) -> &'static str {
        match self {
            Self::Memory => "boot the host with `cgroup_enable=memory`, or delegate `memory` to a rootless Engine",
            Self::Swap => "boot the host with `swapaccount=1`, or turn its swap off and run the worker on that host",
            Self::Cpus => "use a kernel with CONFIG_CFS_BANDWIDTH, or delegate `cpu` to a rootless Engine",
            Self::Pids => "use a kernel with CONFIG_CGROUP_PIDS, or delegate `pids` to a rootless Engine",
        }
    }
}
