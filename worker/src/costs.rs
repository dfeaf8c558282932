//! How long this worker's Engine takes to make a snapshot. That differs between image stores and disks by a factor of
//! ten, so the rule of [`chain`](crate::chain) goes by what the worker has measured.

use std::time::Duration;

use longshore_engine::clock::averaged;

/// The lowest cost that is assumed for a commit. Without this minimum, a fast Engine would commit chains of short steps
/// all the time.
const COMMIT_AT_LEAST: Duration = Duration::from_millis(90);

/// The usual time to create a container. It is not measured, because a worker's first container takes far longer.
const CREATE: Duration = Duration::from_millis(250);

/// The moving average of how long the Engine's recent commits took.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Costs {
    commit: Option<Duration>,
}

impl Costs {
    /// How long a snapshot and a new container from it usually take.
    pub(crate) fn checkpoint(&self) -> Duration {
        self.commit.unwrap_or_default().max(COMMIT_AT_LEAST) + CREATE
    }

    /// Records how long a successful commit took.
    pub(crate) fn add_commit(&mut self, took: Duration) {
        self.commit = Some(averaged(self.commit, took));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_average_follows_the_last_commits() {
        let ms = Duration::from_millis;
        let mut costs = Costs::default();
        (0..3).for_each(|_| costs.add_commit(ms(100)));
        assert_eq!(costs.commit, Some(ms(100)));
        (0..40).for_each(|_| costs.add_commit(ms(300)));
        assert!((ms(290)..=ms(300)).contains(&costs.commit.unwrap()), "{costs:?}");
    }
}
