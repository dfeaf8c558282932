//! The rules for a [workspace](crate::workspace)'s container. This module does no I/O.
//!
//! - A child may reuse its parent's parked container, or a spare container that [another
//!   step](shares_with_siblings) has left. In both cases there must be no
//!   [misfit](longshore_protocol::fit::MadeWith::misfit) in tenant, network, mounts, devices, services, entrypoint or
//!   `fresh`.
//! - [`commit_cause`] decides from the job's [`Handover`] whether the container is committed after its command.
//! - [`fate`] decides whether the container then waits for another step or is removed.
//! - [`limit`] decides how many containers wait and for how long, from `--parked`, `--parked-for` and `--failed-for`.
//!
//! The hand-over says how a step's files reach later steps. The coordinator's core chooses it, since it knows the
//! step's children (`handover_of` in `decide/dispatch.rs`). A step that passes has one of these hand-overs:
//!
//! - `Nothing`: the step has no child, or caches only its result. The container is not committed.
//! - `Live`: the step has one child, which fits the container, is in the same pool and has no `retry`. The container is
//!   committed only when needed.
//! - `Snapshot`: the step has several children or any other kind of child (including a step with a computed matrix, or
//!   a row's step), or has services or GPUs, or is exclusive or approved. The container is committed immediately.
//! - `Cached` or `Always`: the step caches its files, or has `snapshot: always`. The container is committed
//!   immediately.
//!
//! These rules apply if the step ended cleanly. A container in which something may still run, or whose attempt was
//! abandoned, is removed at once. A cancelled step's container is committed only for a clean-up step, and never parked.
//!
//! A waiting container is evicted when it has waited too long, when the worker stops, or when there are too many of its
//! kind and it is the oldest. Each kind has further reasons:
//!
//! - A parked container is removed if it cannot be cleaned, cannot take its child's limits or does not fit the child,
//!   or if a second child is waiting for it. It is committed first, unless nobody needs its files. The files are lost
//!   if that commit fails, or if a stopping worker runs out of time.
//! - A spare container is removed if it cannot be reset, if it cannot take a sibling's limits, or when its snapshot is
//!   removed. One that waits for a sandbox is also removed when the disk fills up, when the worker is drained, or when
//!   an image has lost a layer.
//! - A retired container is removed if it cannot be stopped, or when an image has lost a layer.
//!
//! At startup, a worker adopts the containers that its records name, and removes its other containers. A debug
//! session's own container is not a workspace, and is removed when the session ends.

use std::time::Duration;

use longshore_engine::SnapshotForm;
use longshore_protocol::Outcome;
use longshore_protocol::job::{Base, Handover, Job};

use crate::chain::Chain;
use crate::config::Config;
use crate::costs::Costs;

/// How long a container is kept for reuse by a sibling (another step with the same parent). A sibling that is already
/// queued arrives within milliseconds, and a later sibling loses little time by creating a new container.
const SPARE_FOR: Duration = Duration::from_secs(5);

/// How long a container that was started in advance waits for a sandbox. That spans the pauses of an agent or of an
/// evaluation between its tasks.
const UNUSED_FOR: Duration = Duration::from_mins(10);

/// The maximum number of containers that were started in advance, for all images together. No sandbox's memory limit
/// covers them, and each takes the memory of a shim.
const UNUSED_MAX: usize = 64;

/// The maximum number of retired containers, which are kept for debugging failed steps. Such a container uses no
/// memory, but keeps the disk space that its steps have filled.
const RETIRED_MAX: usize = 16;

/// The time window for detecting a flood of failures. If failed steps reach the limit of containers kept for debugging
/// within this time, reuse by siblings takes priority over debug sessions.
pub(crate) const FLOOD: Duration = Duration::from_mins(1);

/// The facts that decide what happens to a container when its command has ended.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Facts<'a> {
    /// How the job wants the step's files to be passed on.
    pub(crate) handover: &'a Handover,
    /// A clean-up step starts from the files even if this step failed.
    pub(crate) hands_over_failed: bool,
    pub(crate) has_secrets: bool,
    /// The step runs a row of a data set, so a failure is an ordinary result.
    pub(crate) is_row: bool,
    pub(crate) outcome: &'a Outcome,
    /// The container exists, and it is certain that neither the command nor a commit is still running.
    pub(crate) is_idle: bool,
    /// The step's files have been committed to a snapshot.
    pub(crate) is_committed: bool,
    pub(crate) supervised: bool,
    /// Another command could run in the container, and this worker is configured to keep containers for child steps.
    pub(crate) may_park: bool,
    /// The container's files can be reset to those of the parent step, and the worker is not stopping.
    pub(crate) may_reset: bool,
    /// The number of containers that are kept for reuse by sibling steps. It includes those that are being removed,
    /// because the Engine may be slow to remove them.
    pub(crate) spares: usize,
    /// The [`limit`] on the number of containers that are kept for reuse by sibling steps.
    pub(crate) spares_max: usize,
    /// This worker keeps the containers of failed steps, and its disk has room.
    pub(crate) may_retire: bool,
    /// Steps are failing so often that a container kept for debugging is displaced by newer ones in less than
    /// [`FLOOD`].
    pub(crate) is_flooded: bool,
    pub(crate) chain: Chain,
    pub(crate) costs: Costs,
}

/// Returns the reason, if any, to commit the container before `finished` is reported. Promise 6: the files of a step
/// that did not pass are kept only for `snapshot: always` or for a clean-up step.
pub(crate) fn commit_cause(facts: &Facts<'_>) -> Option<Cause> {
    let Facts { handover, hands_over_failed, outcome, may_park, supervised, chain, costs, .. } = *facts;
    match handover {
        Handover::Always if outcome.is_passed() || outcome.is_users_failure() => Some(Cause::Always),
        _ if hands_over_failed && outcome.is_users_failure() => Some(Cause::Asked),
        _ if !outcome.is_passed() => None,
        Handover::Nothing | Handover::Always => None,
        Handover::Live if !supervised => Some(Cause::Direct),
        Handover::Live if !may_park => Some(Cause::Evicted),
        Handover::Live => chain.is_worth_a_commit(&costs).then_some(Cause::Checkpoint),
        Handover::Snapshot => Some(Cause::Asked),
        Handover::Cached { .. } => Some(Cause::Key),
    }
}

/// What becomes of a container after its step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// The container waits for a child, with the step's files (P19).
    Park,
    /// The container is reset, and kept for another step.
    Reset,
    /// The container is stopped, and waits for a debug session (P31).
    Retire,
    Remove,
}

/// Decides what happens to a container. Call this after the commit, if there is one: a snapshot takes its files away.
pub(crate) fn fate(facts: &Facts<'_>) -> Fate {
    let passed = facts.outcome.is_passed();
    let failed = facts.outcome.is_users_failure();
    let serves_a_child = *facts.handover == Handover::Live;
    // A container that had secrets is not kept, because the command may have copied them into files that nobody asked
    // to keep. A row's container is not kept either, because a debug session on a row starts from the parent's files.
    let serves_debugging = failed && !facts.has_secrets && !facts.is_row;
    // When failures are frequent, prefer reusing the container to keeping it for debugging. Siblings must be able to
    // reuse containers even when most of them fail.
    let siblings_need_it = facts.may_reset && facts.is_flooded;
    let may_be_spare = (passed || failed) && facts.may_reset && facts.spares < 2 * facts.spares_max;
    if !facts.is_idle || facts.is_committed && !may_be_spare {
        Fate::Remove
    } else if facts.is_committed {
        Fate::Reset
    } else if passed && serves_a_child && facts.may_park {
        Fate::Park
    } else if serves_debugging && facts.may_retire && !siblings_need_it {
        Fate::Retire
    } else if may_be_spare {
        Fate::Reset
    } else {
        Fate::Remove
    }
}

/// What a container in the pool is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The container is waiting for a child step.
    Parked,
    /// The container is waiting for a sibling step.
    Spare,
    /// The container is a spare in which nothing has run, and is waiting for a sandbox.
    Unused,
    /// The container is waiting for a debug session.
    Retired,
}

/// How many containers of one kind may wait, and for how long.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limit {
    pub(crate) count: usize,
    /// The maximum waiting time. `None` means that containers may wait until the worker has stopped.
    pub(crate) time: Option<Duration>,
}

impl Limit {
    pub(crate) fn admits_any(self) -> bool {
        self.count > 0 && self.time != Some(Duration::ZERO)
    }
}

pub(crate) fn limit(kind: Kind, config: &Config, needs_disk: bool, is_stopping: bool) -> Limit {
    let (count, time) = match kind {
        // Containers that are kept (parked) for child steps do not expire while the worker is stopping. A stopping
        // worker commits its parked containers just before it exits, as far as time allows.
        Kind::Parked => (config.parked_max(), (!is_stopping).then_some(config.parked_for)),
        // Keep at most one container per slot for reuse by sibling steps, because no more siblings start at once than
        // there are slots.
        Kind::Spare => {
            (config.parked_max().min(config.slots as usize), Some(if is_stopping { Duration::ZERO } else { SPARE_FOR }))
        }
        // These containers keep their images from being evicted.
        Kind::Unused => (UNUSED_MAX, Some(if is_stopping || needs_disk { Duration::ZERO } else { UNUSED_FOR })),
        Kind::Retired => (RETIRED_MAX, Some(if needs_disk { Duration::ZERO } else { config.failed_for })),
    };
    Limit { count, time }
}

/// Whether a step runs on a root of the worker's own, where its host has those. A first step whose files must become
/// an ordinary image does not, because a commit is quicker than loading that image. A child does, because it must
/// behave alike in whichever form its parent's files arrive.
pub(crate) fn wants_root(job: &Job) -> bool {
    let may_start_on_stack = matches!(job.base, Base::Parent { .. }) && base_form(job) == SnapshotForm::Fastest;
    job.may_exchange || !may_be_committed(job) || may_start_on_stack
}

/// Whether a step that has got its root can rename the directories of a snapshot, as it can rename its own.
pub(crate) fn renames_directories(job: &Job) -> bool {
    wants_root(job) && base_form(job) == SnapshotForm::Fastest && job.spec.features.shape.gpus == 0
}

/// Whether a step can take turns in one container with other steps.
pub(crate) fn shares_with_siblings(job: &Job) -> bool {
    let features = &job.spec.features;
    wants_root(job) && features.shares_containers() && !features.fresh
}

/// For a sandbox that can run in a spare container, how many of them the worker may keep.
pub(crate) fn spares_for(job: &Job) -> Option<usize> {
    let features = &job.spec.features;
    let has_plain_shape = features.shape.gpus == 0 && features.shape.datasets.is_empty();
    let is_plain = features.services.is_empty() && features.members().is_empty() && has_plain_shape;
    let spares = features.sandbox.as_ref()?.spares.filter(|_| is_plain && !features.entrypoint && wants_root(job))?;
    spares.get().try_into().ok()
}

/// Whether a step's container might be committed: when the step ends, while the container is kept for a child step, or
/// while it is a sandbox.
fn may_be_committed(job: &Job) -> bool {
    job.handover != Handover::Nothing || job.hands_over_failed || job.spec.features.sandbox.is_some()
}

/// Whether a step's files may become a layer of the worker's own.
pub(crate) fn keeps_own_layer(job: &Job) -> bool {
    job.may_exchange && may_be_committed(job)
}

/// The kind of image that a step's snapshot must be.
pub(crate) fn snapshot_form(job: &Job) -> SnapshotForm {
    match job.spec.features.row {
        _ if !job.may_exchange => SnapshotForm::Ordinary,
        Some(_) => SnapshotForm::Copies,
        None => SnapshotForm::Fastest,
    }
}

/// The kind of image that a step must start from. A row's verdict must not depend on its host's way, nor on whether its
/// files are the parent's own inodes, as git's index would. A sandbox from a compose file runs on the Engine's root.
pub(crate) fn base_form(job: &Job) -> SnapshotForm {
    let features = &job.spec.features;
    match features.row {
        _ if features.sandbox.is_some() && !job.may_exchange => SnapshotForm::Ordinary,
        _ if !features.members().is_empty() || features.push.is_some() => SnapshotForm::Ordinary,
        Some(_) => SnapshotForm::Copies,
        None => SnapshotForm::Fastest,
    }
}

/// The kind of image for a step's staged sources. Any but an ordinary one would be copied again for each ordinary
/// snapshot.
pub(crate) fn staged_form(job: &Job) -> SnapshotForm {
    let is_fastest = base_form(job) == SnapshotForm::Fastest && wants_root(job);
    if is_fastest { SnapshotForm::Fastest } else { SnapshotForm::Ordinary }
}

/// Whether it pays to write the step's files to the disk while it runs.
pub(crate) fn expects_snapshot(job: &Job) -> bool {
    snapshot_form(job) == SnapshotForm::Fastest && matches!(job.handover, Handover::Snapshot | Handover::Cached { .. })
}

/// Why a container is committed: the values of the label `cause`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, strum::VariantNames)]
#[strum(serialize_all = "snake_case")]
pub(crate) enum Cause {
    /// The job asks for a snapshot, because no single child can continue in the container, or a clean-up step needs the
    /// files.
    Asked,
    /// The step has a cache key.
    Key,
    /// The step has `snapshot: always`.
    Always,
    /// The commit is a checkpoint, because too much work would have to be repeated if the container were lost.
    Checkpoint,
    /// Without a supervisor no child can continue in the container.
    Direct,
    /// The container cannot be kept for a child step, because that feature is disabled or the container is being
    /// evicted.
    Evicted,
    /// The container was kept for a child step, but the child cannot run in it.
    Unfit,
    /// The container was kept for one child step, but several children need its files.
    Shared,
    /// The worker is stopping.
    Leaving,
    /// A sandbox is snapshotted, forked, or paused without its processes.
    Sandbox,
    /// Unpacked sources are saved in a snapshot, so that later steps need not unpack them again (P36).
    Sources,
}

impl Cause {
    /// The label's value.
    pub(crate) fn word(self) -> &'static str {
        self.into()
    }

    /// Every word that [`word`](Self::word) returns.
    pub(crate) const WORDS: &[&str] = <Self as strum::VariantNames>::VARIANTS;
}

#[cfg(test)]
mod tests {
    use longshore_protocol::{InfraStage, SnapshotId};

    use super::*;

    const FAILED: Outcome = Outcome::Failed { exit: 1 };

    fn facts<'a>(handover: &'a Handover, outcome: &'a Outcome) -> Facts<'a> {
        Facts {
            handover,
            hands_over_failed: false,
            has_secrets: false,
            is_row: false,
            outcome,
            is_idle: true,
            is_committed: false,
            supervised: true,
            may_park: true,
            may_reset: false,
            spares: 0,
            spares_max: 2,
            may_retire: false,
            is_flooded: false,
            chain: Chain::default(),
            costs: Costs::default(),
        }
    }

    #[test]
    fn commit_and_fate_follow_the_jobs_handover() {
        use Fate::{Park, Remove};
        let infra = Outcome::infra(InfraStage::Exec, "x");
        let decide = |handover: &Handover, outcome: &Outcome, may_park, ran_ms| {
            let facts = Facts { may_park, chain: Chain { ran_ms }, ..facts(handover, outcome) };
            let cause = commit_cause(&facts);
            (cause, fate(&Facts { is_committed: cause.is_some(), ..facts }))
        };
        let cached = Handover::Cached { id: SnapshotId("longshore/cache:k".to_owned()) };
        for (handover, passed_and_parks, parks_nothing) in [
            (&Handover::Nothing, (None, Remove), (None, Remove)),
            (&Handover::Live, (None, Park), (Some(Cause::Evicted), Remove)),
            (&Handover::Snapshot, (Some(Cause::Asked), Remove), (Some(Cause::Asked), Remove)),
            (&cached, (Some(Cause::Key), Remove), (Some(Cause::Key), Remove)),
            (&Handover::Always, (Some(Cause::Always), Remove), (Some(Cause::Always), Remove)),
        ] {
            assert_eq!(decide(handover, &Outcome::Passed, true, 5), passed_and_parks, "{handover:?}");
            assert_eq!(decide(handover, &Outcome::Passed, false, 5), parks_nothing, "{handover:?}");
            assert_eq!(decide(handover, &infra, true, 600_000), (None, Remove), "{handover:?}");
            let always = (*handover == Handover::Always).then_some(Cause::Always);
            assert_eq!(decide(handover, &FAILED, true, 600_000), (always, Remove), "{handover:?}");
        }
        assert_eq!(decide(&Handover::Live, &Outcome::Passed, true, 600_000), (Some(Cause::Checkpoint), Remove));
        let direct = Facts { supervised: false, may_park: false, ..facts(&Handover::Live, &Outcome::Passed) };
        assert_eq!((commit_cause(&direct), fate(&direct)), (Some(Cause::Direct), Remove));
    }

    #[test]
    fn only_an_idle_container_waits() {
        let parent = facts(&Handover::Live, &Outcome::Passed);
        let sibling = Facts { may_reset: true, ..facts(&Handover::Nothing, &Outcome::Passed) };
        let failed = Facts { may_retire: true, ..facts(&Handover::Nothing, &FAILED) };
        for (idle, waits) in [(parent, Fate::Park), (sibling, Fate::Reset), (failed, Fate::Retire)] {
            assert_eq!((fate(&idle), fate(&Facts { is_idle: false, ..idle })), (waits, Fate::Remove));
        }
    }

    #[test]
    fn spares_do_not_pile_up_behind_a_slow_engine() {
        let sibling = Facts { may_reset: true, spares_max: 2, ..facts(&Handover::Nothing, &Outcome::Passed) };
        assert_eq!(
            fate(&Facts { is_committed: true, handover: &Handover::Live, may_retire: true, ..sibling }),
            Fate::Reset
        );
        assert_eq!([3, 4].map(|spares| fate(&Facts { spares, ..sibling })), [Fate::Reset, Fate::Remove]);
    }

    #[test]
    fn a_failed_container_waits_for_debugging_unless_siblings_or_secrets_forbid_it() {
        let failed = Facts { may_retire: true, ..facts(&Handover::Nothing, &FAILED) };
        let sibling = Facts { may_reset: true, ..failed };
        assert_eq!(fate(&Facts { is_flooded: true, ..failed }), Fate::Retire);
        assert_eq!(fate(&sibling), Fate::Retire);
        assert_eq!(fate(&Facts { is_flooded: true, ..sibling }), Fate::Reset);
        assert_eq!(fate(&Facts { is_row: true, ..sibling }), Fate::Reset);
        assert_eq!(fate(&Facts { is_row: true, ..failed }), Fate::Remove);
        assert_eq!(fate(&Facts { has_secrets: true, ..failed }), Fate::Remove);
        assert_eq!(fate(&Facts { is_committed: true, ..failed }), Fate::Remove);
        assert_eq!(fate(&Facts { outcome: &Outcome::Passed, ..sibling }), Fate::Reset);
        assert_eq!(fate(&Facts { outcome: &Outcome::infra(InfraStage::Exec, "x"), ..sibling }), Fate::Remove);
    }
}
