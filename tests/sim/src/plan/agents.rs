//! What the user of a sandbox does.

use super::{Fault, Plan};
use crate::rng::Rng;

/// The timeout of each sandbox. The faults, and most users, end long before.
pub const SANDBOX_SECS: u64 = 90;

#[derive(Clone, Debug)]
pub struct AgentPlan {
    pub begins_ms: u64,
    pub acts: Vec<Act>,
    /// Whether the user kills its sandboxes. If not, they end when they time out.
    pub kills: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum Act {
    /// A command that prints `lines` lines before and after a sleep.
    Run { lines: u64, ms: u64 },
    /// Pauses the sandbox, and then resumes it.
    Pause { memory: bool },
    /// Forks the sandbox, and continues in the copy.
    Fork,
}

impl AgentPlan {
    pub(super) fn random(rng: &mut Rng) -> Self {
        let act = |rng: &mut Rng| match rng.below(10) {
            0 => Act::Pause { memory: rng.permille(500) },
            1 => Act::Fork,
            _ => Act::Run { lines: rng.between(1, 3), ms: rng.below(5_000) },
        };
        let acts = (0..rng.between(3, 8)).map(|_| act(rng)).collect();
        Self { begins_ms: rng.below(4_000), acts, kills: rng.permille(750) }
    }

    pub fn pauses(&self) -> bool {
        self.acts.iter().any(|act| matches!(act, Act::Pause { .. }))
    }
}

impl Plan {
    /// Whether this plan's faults may end a sandbox before its timeout. A sandbox must survive every fault of the
    /// coordinator, store, broker, worker and network.
    pub fn may_lose_sandboxes(&self) -> bool {
        let is_storage_or_clock =
            |fault: &Fault| matches!(fault, Fault::Storage { .. } | Fault::ClockOfCoordinator { .. });
        self.may_end_containers() || self.faults.iter().any(|(_, fault)| is_storage_or_clock(fault))
    }
}
