//! What people do to a repository in one schedule.

use crate::rng::Rng;

/// The schedules from this seed on are histories of a repository.
pub const FIRST_HISTORY: u64 = 1_000_000_000;

/// What many histories must have had. A count of zero means that they have stopped testing it.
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

/// One thing that somebody does. `seed` chooses its branch and its file among those that exist then.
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
        // From before the last action's run has started until after it has ended.
        Self { after_ms: rng.below(5_000), kind, seed: rng.next_u64() }
    }
}
