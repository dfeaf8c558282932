//! Decides what to do with a container when its command has ended: park it, commit it, both or neither. Pure
//! (`docs/decisions/snapshots.md`).

use std::time::Duration;

use longshore_protocol::Outcome;
use longshore_protocol::job::Keep;
use serde::{Deserialize, Serialize};

/// A chain is committed when the work that a loss would repeat took this many times as long as the commit will take.
/// Checkpoints then cost at most 5 % of the time.
const WORTH: u32 = 20;

/// What any commit takes on the reference machine: the Engine starts a process for it …
const COMMIT_AT_LEAST: Duration = Duration::from_millis(90);
/// … and what each megabyte adds, which is read, packed and written.
const COMMIT_PER_MB: Duration = Duration::from_millis(6);

/// Every commit writes again all that changed since the container's own image. Beyond this size that costs more than to
/// start a new container from the snapshot (250 ms), whose own commits start empty.
const LAYER_BYTES_MAX: u64 = 40_000_000;

/// The newest commit counts for one part in this many, so the average follows about the last ten.
const AVERAGE_SHARE: u32 = 8;

/// The work done in a container since its last commit: what would be lost with it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Chain {
    /// How long commands ran in it since its last commit, or since it was created.
    pub(crate) ran_ms: u64,
    /// How many bytes its last commit wrote.
    pub(crate) layer_bytes: Option<u64>,
}

impl Chain {
    /// Adds a command that ran in the container.
    pub(crate) fn add_run(&mut self, ms: u64) {
        self.ran_ms += ms;
    }

    /// The container was committed: nothing of it would be lost now.
    pub(crate) fn record_commit(&mut self, bytes: Option<u64>) {
        *self = Self { ran_ms: 0, layer_bytes: bytes };
    }

    /// Whether losing the work would cost much more than a commit.
    pub(crate) fn is_worth_a_commit(&self, average: Option<Duration>) -> bool {
        Duration::from_millis(self.ran_ms) > expected(self.layer_bytes, average) * WORTH
    }

    /// Whether a chain that commits every step is faster in a new container.
    pub(crate) fn is_heavy(&self) -> bool {
        self.layer_bytes.is_some_and(|bytes| bytes > LAYER_BYTES_MAX)
    }
}

/// How long a commit will take: estimated by the container's own size, else by the average of this worker's commits,
/// and never less than an empty commit takes.
pub(crate) fn expected(layer_bytes: Option<u64>, average: Option<Duration>) -> Duration {
    let of_size = |bytes: u64| COMMIT_AT_LEAST + COMMIT_PER_MB * u32::try_from(bytes / 1_000_000).unwrap_or(u32::MAX);
    layer_bytes.map(of_size).or(average).unwrap_or_default().max(COMMIT_AT_LEAST)
}

/// The average with one more commit in it.
pub(crate) fn averaged(average: Option<Duration>, took: Duration) -> Duration {
    average.map_or(took, |average| (average * (AVERAGE_SHARE - 1) + took) / AVERAGE_SHARE)
}

/// Why a container is committed: the values of the label `cause`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The job asks for it: several children need the files, or one child may need them twice.
    Asked,
    /// The step has a cache key.
    Key,
    /// The step has `snapshot: always`.
    Always,
    /// Losing the container would repeat too much work.
    Checkpoint,
    /// Without a supervisor no child can continue in the container.
    Direct,
    /// No container may be parked, or this one not any longer.
    Evicted,
    /// It was parked, but the child cannot run in it.
    Unfit,
    /// It was parked, and more than one child wants it.
    Shared,
    /// The worker stops.
    Leaving,
}

impl Cause {
    /// The label's value.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Asked => "asked",
            Self::Key => "key",
            Self::Always => "always",
            Self::Checkpoint => "checkpoint",
            Self::Direct => "direct",
            Self::Evicted => "evicted",
            Self::Unfit => "unfit",
            Self::Shared => "shared",
            Self::Leaving => "leaving",
        }
    }

    /// Every word that [`word`](Self::word) returns.
    pub(crate) const WORDS: [&'static str; 9] =
        ["asked", "key", "always", "checkpoint", "direct", "evicted", "unfit", "shared", "leaving"];
}

/// What to do with a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    /// Commit it before `finished` is reported.
    pub(crate) commit: Option<Cause>,
    /// Park it afterwards.
    pub(crate) park: bool,
}

/// What the decision depends on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts<'a> {
    pub(crate) keep: &'a Keep,
    /// A clean-up step starts from the files even if this step failed.
    pub(crate) keep_failed: bool,
    pub(crate) outcome: &'a Outcome,
    /// Another command could run in the container, and this worker parks containers.
    pub(crate) may_park: bool,
    pub(crate) supervised: bool,
    pub(crate) chain: Chain,
    /// How long this worker's commits take.
    pub(crate) average: Option<Duration>,
}

/// Decides. Promise 6: only files of a step that passed are kept, or those that `snapshot: always` keeps for people,
/// or that a clean-up step asks for.
pub(crate) fn plan(facts: &Facts<'_>) -> Plan {
    let Facts { keep, keep_failed, outcome, may_park, supervised, chain, average } = *facts;
    let commit = |cause, park| Plan { commit: Some(cause), park };
    match keep {
        Keep::Always if outcome.is_passed() || outcome.is_users_failure() => commit(Cause::Always, false),
        _ if keep_failed && outcome.is_users_failure() => commit(Cause::Asked, false),
        _ if !outcome.is_passed() => Plan::default(),
        Keep::Nothing | Keep::Always => Plan::default(),
        Keep::Live if !supervised => commit(Cause::Direct, false),
        Keep::Live if !may_park => commit(Cause::Evicted, false),
        Keep::Live if chain.is_worth_a_commit(average) => commit(Cause::Checkpoint, true),
        Keep::Live => Plan { commit: None, park: true },
        Keep::Snapshot => commit(Cause::Asked, may_park),
        Keep::Cached { .. } => commit(Cause::Key, may_park),
    }
}

#[cfg(test)]
mod tests {
    use longshore_protocol::{InfraStage, SnapshotId};

    use super::*;

    const MB: u64 = 1_000_000;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn ran(ran_ms: u64) -> Chain {
        Chain { ran_ms, layer_bytes: None }
    }

    #[test]
    fn short_steps_are_never_committed_and_a_ten_minute_build_always_is() {
        let mut chain = Chain::default();
        for _ in 0..100 {
            chain.add_run(15);
            assert!(!chain.is_worth_a_commit(None));
        }
        assert!(ran(600_000).is_worth_a_commit(None));
        // Also if it wrote a gigabyte, or if this worker's commits take seconds.
        assert!(Chain { ran_ms: 600_000, layer_bytes: Some(1_000 * MB) }.is_worth_a_commit(None));
        assert!(ran(600_000).is_worth_a_commit(Some(ms(10_000))));
        assert!(!ran(60_000).is_worth_a_commit(Some(ms(10_000))));
    }

    #[test]
    fn committed_work_is_not_counted_again() {
        let mut chain = ran(600_000);
        chain.record_commit(Some(20 * MB));
        assert_eq!(chain, Chain { ran_ms: 0, layer_bytes: Some(20 * MB) });
        chain.add_run(4_200); // 20 times 90 + 120 ms
        assert!(!chain.is_worth_a_commit(None));
        chain.add_run(1);
        assert!(chain.is_worth_a_commit(None));
    }

    #[test]
    fn a_fast_engine_does_not_make_short_steps_worth_a_commit() {
        assert_eq!(expected(None, Some(ms(1))), ms(90));
        assert!(!ran(1_800).is_worth_a_commit(Some(ms(1))));
        assert!(ran(1_801).is_worth_a_commit(Some(ms(1))));
    }

    #[test]
    fn the_average_follows_the_last_commits() {
        let mut average = None;
        for _ in 0..3 {
            average = Some(averaged(average, ms(100)));
        }
        assert_eq!(average, Some(ms(100)));
        for _ in 0..40 {
            average = Some(averaged(average, ms(300)));
        }
        assert!((ms(290)..=ms(300)).contains(&average.unwrap()), "{average:?}");
    }

    #[test]
    fn the_plan_follows_what_the_job_asks_to_keep() {
        let id = SnapshotId("longshore/cache:k".to_owned());
        let (failed, infra) = (Outcome::Failed { exit: 1 }, Outcome::infra(InfraStage::Exec, "x"));
        let plan_of = |keep: &Keep, outcome: &Outcome, may_park, ran_ms| {
            let facts = Facts {
                keep,
                keep_failed: false,
                outcome,
                may_park,
                supervised: true,
                chain: ran(ran_ms),
                average: None,
            };
            plan(&facts)
        };
        let committed = |cause, park| Plan { commit: Some(cause), park };
        let cached = Keep::Cached { id };
        for (keep, passed_and_parks, parks_nothing) in [
            (&Keep::Nothing, Plan::default(), Plan::default()),
            (&Keep::Live, Plan { commit: None, park: true }, committed(Cause::Evicted, false)),
            (&Keep::Snapshot, committed(Cause::Asked, true), committed(Cause::Asked, false)),
            (&cached, committed(Cause::Key, true), committed(Cause::Key, false)),
            (&Keep::Always, committed(Cause::Always, false), committed(Cause::Always, false)),
        ] {
            assert_eq!(plan_of(keep, &Outcome::Passed, true, 5), passed_and_parks, "{keep:?}");
            assert_eq!(plan_of(keep, &Outcome::Passed, false, 5), parks_nothing, "{keep:?}");
            assert_eq!(plan_of(keep, &infra, true, 600_000), Plan::default(), "{keep:?}");
            let always = if *keep == Keep::Always { committed(Cause::Always, false) } else { Plan::default() };
            assert_eq!(plan_of(keep, &failed, true, 600_000), always, "{keep:?}");
        }
        assert_eq!(plan_of(&Keep::Live, &Outcome::Passed, true, 600_000), committed(Cause::Checkpoint, true));
        let facts = Facts {
            keep: &Keep::Live,
            keep_failed: false,
            outcome: &Outcome::Passed,
            may_park: false,
            supervised: false,
            chain: ran(5),
            average: None,
        };
        assert_eq!(plan(&facts), committed(Cause::Direct, false));
    }
}
