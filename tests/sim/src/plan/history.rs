//! What people do to a repository in one schedule.

use crate::rng::Rng;

/// Schedules with this seed or a higher one simulate the history of a Git repository.
pub const FIRST_HISTORY: u64 = 1_000_000_000;

/// The events that must occur in any large set of simulated histories. A count of zero means that the simulator no
/// longer tests that event.
pub const HISTORY_KINDS: [&str; 17] = [
    "commit breaks",
    "commit fixes",
    "commit deletes",
    "commit renames",
    "commit changes docs",
    "force push",
    "new branch",
    "pull request",
    "pull request of a fork",
    "base changed",
    "run cancelled",
    "build cached",
    "step skipped by paths",
    "status green",
    "status red",
    "coordinator killed",
    "worker killed",
];

/// One action on the repository. `seed` selects a branch and a file from those that exist when the action happens.
#[derive(Clone, Copy, Debug)]
pub struct Action {
    pub after_ms: u64,
    pub kind: ActionKind,
    pub seed: u64,
}

#[derive(Clone, Copy, Debug)]
pub enum ActionKind {
    Commit,
    /// Moves a branch to any earlier commit, perhaps with a new one on top.
    ForcePush,
    NewBranch,
    OpenPull,
    ChangeBase,
    /// Cancels the runs that are open.
    Cancel,
}

impl Action {
    pub fn random(rng: &mut Rng) -> Self {
        let kind = match rng.below(14) {
            0..=6 => ActionKind::Commit,
            7 => ActionKind::ForcePush,
            8 => ActionKind::NewBranch,
            9 | 10 => ActionKind::OpenPull,
            11 | 12 => ActionKind::ChangeBase,
            _ => ActionKind::Cancel,
        };
        // The delay varies so that the action can come before, during or after the run that the previous action
        // triggered.
        Self { after_ms: rng.below(5_000), kind, seed: rng.next_u64() }
    }
}
