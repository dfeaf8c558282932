//! What a worker observed about a command in addition to its outcome: the limits that it hit, and the hosts that it
//! tried to reach.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The maximum length of each list of hosts. The lists must stay small because they are part of the attempt's result,
/// which every heartbeat repeats until the coordinator acknowledges it (P9).
pub const HOSTS_MAX: usize = 50;

/// What the worker observed during one attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Observed {
    /// The limits that the attempt's command hit, even if the command survived.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<LimitHit>,
    /// Whether the host ran out of memory and the kernel killed one of the command's processes. The command had no
    /// memory limit, or was below it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub hit_host_memory: bool,
    /// The first 50 hosts that the attempt reached through its worker's proxy, as `name:port`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reached: Vec<String>,
    /// The first 50 hosts that the proxy refused to connect the attempt to, as `name:port`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<String>,
}

/// A limit that a command hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LimitHit {
    /// The kind of limit.
    pub limit: LimitKind,
    /// The limit's value: bytes, processes, or thousandths of a core.
    pub value: u64,
}

/// The kinds of limit, named after their keys in a pipeline file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum LimitKind {
    /// A process was killed because of the memory limit.
    Memory,
    /// The command was throttled for a second or more.
    Cpus,
    /// A process or a thread could not be created.
    Pids,
    /// The command wrote more than the disk limit allows.
    Disk,
    /// The output exceeded its limit, and the rest was dropped.
    OutputMax,
    /// A kind of limit that was added in a later version.
    #[serde(other)]
    Unknown,
}

impl Observed {
    /// Each non-empty list with its title, for display.
    pub fn lists(&self) -> Vec<(&'static str, Vec<String>)> {
        let limits = self.limits.iter().map(ToString::to_string).collect();
        let lists = [("limits hit", limits), ("reached", self.reached.clone()), ("refused", self.refused.clone())];
        lists.into_iter().filter(|(_, list)| !list.is_empty()).collect()
    }

    /// Whether the kernel killed one of the command's processes for lack of memory.
    pub fn has_memory_kill(&self) -> bool {
        self.hit_host_memory || self.limits.iter().any(|hit| hit.limit == LimitKind::Memory)
    }

    /// A boxed copy, or `None` if nothing was observed.
    pub fn boxed(&self) -> Option<Box<Self>> {
        (*self != Self::default()).then(|| Box::new(self.clone()))
    }
}

impl fmt::Display for LimitHit {
    /// Formats the limit as in a pipeline file: `memory: 512MiB`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { limit, value } = *self;
        write!(f, "{}: ", <&str>::from(limit))?;
        match limit {
            LimitKind::Cpus => write!(f, "{}", value as f64 / 1000.0),
            LimitKind::Pids | LimitKind::Unknown => write!(f, "{value}"),
            LimitKind::Memory | LimitKind::Disk | LimitKind::OutputMax => {
                let binary = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
                let units = [(1_000_000_000, "GB"), (1_000_000, "MB")].into_iter().chain(binary);
                let whole = units.filter(|(unit, _)| value >= *unit && value % unit == 0).max();
                let (unit, name) = whole.unwrap_or((1, "B"));
                write!(f, "{}{name}", value / unit)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::LimitKind::{Cpus, Disk, Memory, OutputMax, Pids};
    use super::*;

    #[test]
    fn a_limit_reads_as_it_was_written() {
        let hits = [(Memory, 512 << 20), (Disk, 2_000_000_000), (OutputMax, 1500), (Cpus, 500), (Pids, 64)];
        let texts = hits.map(|(limit, value)| LimitHit { limit, value }.to_string());
        assert_eq!(texts, ["memory: 512MiB", "disk: 2GB", "output_max: 1500B", "cpus: 0.5", "pids: 64"]);
    }
}
