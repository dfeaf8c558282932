//! Tracks how much work would be lost with a container, and how long its commits take
//! (`docs/internals/decisions/snapshots.md`).

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::costs::{COMMIT_AT_LEAST, Costs};

/// A container is committed when its uncommitted work has taken this many times as long as the commit is expected to
/// take. Checkpoints then cost at most 5 % of the time.
const WORTH: u32 = 20;

/// The minimum size of a container's writable layer at which switching to a new container can speed up commits. A
/// smaller layer can also be slow to commit, because the containerd store compares whole file trees, but a new
/// container would not help with that.
const HEAVY_BYTES_MIN: u64 = 10_000_000;

/// Tracks the work that was done in a container since its last commit, and that would have to be repeated if the
/// container were lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Chain {
    /// How long commands have run in the container since its last commit, or since it was created.
    pub(crate) ran_ms: u64,
    /// How many bytes the container's last commit wrote.
    pub(crate) layer_bytes: Option<u64>,
    /// How long the container's last commit took. After a restart the worker measures again.
    #[serde(skip)]
    pub(crate) commit_took: Option<Duration>,
}

impl Chain {
    /// Adds a command that ran in the container.
    pub(crate) fn add_run(&mut self, ms: u64) {
        self.ran_ms += ms;
    }

    /// Records a commit. At this point, losing the container would lose no work.
    pub(crate) fn record_commit(&mut self, bytes: Option<u64>, took: Duration) {
        *self = Self { ran_ms: 0, layer_bytes: bytes, commit_took: Some(took) };
    }

    /// Whether losing the work would cost much more than a commit. The commit's duration is estimated from the
    /// container's last commit, or else from the worker's average.
    pub(crate) fn is_worth_a_commit(&self, costs: &Costs) -> bool {
        let expected = self.commit_took.or(costs.commit()).unwrap_or_default().max(COMMIT_AT_LEAST);
        Duration::from_millis(self.ran_ms) > expected * WORTH
    }

    /// Whether commits have become so slow that the next step is better off in a new container. Every commit writes
    /// again all that changed since the container was created, whereas a new container starts with no changes.
    pub(crate) fn is_heavy(&self, costs: &Costs) -> bool {
        self.layer_bytes.is_some_and(|bytes| bytes >= HEAVY_BYTES_MIN)
            && self.commit_took.is_some_and(|took| took > COMMIT_AT_LEAST + costs.create())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn ran(ran_ms: u64) -> Chain {
        Chain { ran_ms, ..Chain::default() }
    }

    fn measured(commit_ms: u64, create_ms: u64) -> Costs {
        let mut costs = Costs::default();
        costs.add_commit(ms(commit_ms));
        costs.add_create(ms(create_ms));
        costs
    }

    #[test]
    fn short_steps_are_never_committed_and_a_ten_minute_build_always_is() {
        let mut chain = Chain::default();
        for _ in 0..100 {
            chain.add_run(15);
            assert!(!chain.is_worth_a_commit(&Costs::default()));
        }
        assert!(ran(600_000).is_worth_a_commit(&Costs::default()));
        // A ten-minute build is committed even if the worker's commits take seconds.
        assert!(ran(600_000).is_worth_a_commit(&measured(10_000, 250)));
        assert!(!ran(60_000).is_worth_a_commit(&measured(10_000, 250)));
    }

    #[test]
    fn the_next_checkpoint_goes_by_the_containers_last_commit() {
        let mut chain = ran(600_000);
        // A small layer on a large image, in the containerd store.
        chain.record_commit(Some(MB), ms(1_000));
        chain.add_run(20_000);
        assert!(!chain.is_worth_a_commit(&measured(100, 250)));
        chain.add_run(1);
        assert!(chain.is_worth_a_commit(&measured(100, 250)));
    }

    #[test]
    fn a_fast_engine_does_not_make_short_steps_worth_a_commit() {
        assert!(!ran(1_800).is_worth_a_commit(&measured(1, 250)));
        assert!(ran(1_801).is_worth_a_commit(&measured(1, 250)));
    }

    #[test]
    fn a_layer_is_heavy_when_writing_it_again_takes_longer_than_a_new_container() {
        let is_heavy = |megabytes, commit_ms, create_ms| {
            let mut chain = Chain::default();
            chain.record_commit(Some(megabytes * MB), ms(commit_ms));
            chain.is_heavy(&measured(commit_ms, create_ms))
        };
        assert!(!is_heavy(20, 210, 250));
        assert!(is_heavy(20, 700, 250), "a slower store");
        assert!(!is_heavy(20, 700, 800), "slower containers");
        assert!(!is_heavy(1, 1_000, 250), "a new container's commit would be as slow");
    }
}
