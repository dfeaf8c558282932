//! Tracks how much work would be lost with a container (`docs/internals/decisions/snapshots.md`).

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::costs::Costs;

/// A container becomes a snapshot when its work has taken this many times as long as that is expected to take.
/// Checkpoints then cost at most 5 % of the time.
const WORTH: u32 = 20;

/// The work that was done in a container, and that would have to be repeated if the container were lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Chain {
    /// How long commands have run in the container.
    pub(crate) ran_ms: u64,
}

impl Chain {
    /// Adds a command that ran in the container.
    pub(crate) fn add_run(&mut self, ms: u64) {
        self.ran_ms += ms;
    }

    /// Whether losing the work would cost much more than a checkpoint.
    pub(crate) fn is_worth_a_commit(self, costs: &Costs) -> bool {
        Duration::from_millis(self.ran_ms) > costs.checkpoint() * WORTH
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_worth(ran_ms: u64, commit_ms: u64) -> bool {
        let mut costs = Costs::default();
        costs.add_commit(Duration::from_millis(commit_ms));
        Chain { ran_ms }.is_worth_a_commit(&costs)
    }

    #[test]
    fn short_steps_are_never_committed_and_a_ten_minute_build_always_is() {
        assert!(!Chain { ran_ms: 1_500 }.is_worth_a_commit(&Costs::default()));
        assert!(Chain { ran_ms: 600_000 }.is_worth_a_commit(&Costs::default()));
        assert!(is_worth(600_000, 10_000) && !is_worth(60_000, 10_000));
    }

    #[test]
    fn a_checkpoint_also_costs_a_new_container() {
        assert!(!is_worth(7_000, 100) && is_worth(7_001, 100));
    }

    #[test]
    fn a_fast_engine_does_not_make_short_steps_worth_a_commit() {
        assert!(!is_worth(6_800, 1) && is_worth(6_801, 1));
    }
}
