//! What the user of a sandbox does.

use super::{Fault, Plan};
use crate::rng::Rng;

/// The timeout of each sandbox. The faults, and most users, end long before.
pub const SANDBOX_SECS: u64 = 90;

#[derive(Clone, Debug)]
pub struct AgentPlan {
    pub begins_ms: u64,
    pub acts: Vec<Act>,
    /// Otherwise its sandboxes end with their time.
    pub kills: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum Act {
    /// A command that prints so many lines before and after a sleep.
    Run { lines: u64, ms: u64 },
    /// And resume.
    Pause { memory: bool },
    /// And go on in the fork.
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
    /// Whether a sandbox may end before its time. It outlives every fault of coordinator, store, broker, worker and network.
    pub fn may_lose_sandboxes(&self) -> bool {
        self.faults.iter().any(|(_, fault)| {
            matches!(
                fault,
                Fault::CrashHost { .. }
                    | Fault::RestartEngine { .. }
                    | Fault::EngineError { .. }
                    | Fault::Storage { .. }
                    | Fault::ClockOfCoordinator { .. }
            )
        })
    }
}
