//! P10, P19: a worker is killed or stopped while containers are parked or were just taken.

use longshore_protocol::control::Control;
use longshore_protocol::event::{Finished, Phase};
use longshore_protocol::job::{Handover, Job};
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::{Attempt, InfraStage, Outcome};

use crate::adoption::{adopts, log_of, the_container};
use crate::fleet::{Fleet, claim};
use crate::tap::Mode;

/// The worker is killed after `finished`, while it cleans the parked container or later.
#[tokio::test]
async fn p10_a_parked_container_is_adopted_clean_or_not() {
    for cleaned in [false, true] {
        let mut fleet = Fleet::new().await;
        let (worker, _) = fleet.started().await;
        let hold = fleet.engine.hold("clean");
        let parent = Job { handover: Handover::Live, ..fleet.job("parent", "echo kept > /f; echo own > /dev/shm/f") };
        let parent = fleet.run_job(&parent).await;
        hold.reached().await;
        if cleaned {
            drop(hold);
            // When the next step has run in the container, the cleaning is over.
            let next = fleet.child("next", "[ ! -e /dev/shm/f ]", &parent);
            let next = fleet.run_job(&Job { handover: Handover::Live, ..next }).await;
            assert_eq!(next.result.outcome, Outcome::Passed);
            worker.crash().await;
            child_continues(&mut fleet, &next).await;
        } else {
            worker.crash().await;
            drop(hold);
            child_continues(&mut fleet, &parent).await;
        }
    }
}

/// In the next incarnation a child continues in its parent's container.
async fn child_continues(fleet: &mut Fleet, parent: &Finished) {
    let container = the_container(fleet);
    let (worker, _) = fleet.started().await;
    fleet.wait_until_parked(&[parent]).await;
    let child = fleet.child("child", "cat /f; [ ! -e /dev/shm/f ] || echo not clean", parent);
    fleet.dispatch(&child).await;
    let finished = fleet.finished_of(&claim(&child)).await;
    assert_eq!((&finished.result.outcome, log_of(fleet, &finished).await.0.as_str()), (&Outcome::Passed, "kept\n"));
    assert_eq!(the_container(fleet), container);
    worker.stop().await;
}

/// The Engine may finish a commit after the worker died, so no child may continue in that container.
#[tokio::test]
async fn p19_a_parked_container_with_an_interrupted_commit_is_committed_again_and_not_taken() {
    let mut fleet = Fleet::new().await;
    fleet.parked_max = Some(1);
    let (worker, _) = fleet.started().await;
    let parent = Job { handover: Handover::Live, ..fleet.job("parent", "echo kept > /f") };
    let parent = fleet.run_job(&parent).await;
    let container = the_container(&fleet);
    let commit = fleet.engine.hold("commit");
    // Another container is parked, so the older one is evicted.
    fleet.run_job(&Job { handover: Handover::Live, ..fleet.job("another", "true") }).await;
    commit.reached().await;
    worker.crash().await;
    drop(commit);
    let (worker, _) = fleet.started().await;
    let child = fleet.child("child", "cat /f", &parent);
    fleet.dispatch(&child).await;
    let finished = fleet.finished_of(&claim(&child)).await;
    assert_eq!(
        (&finished.result.outcome, log_of(&mut fleet, &finished).await.0.as_str()),
        (&Outcome::Passed, "kept\n")
    );
    assert_ne!(the_container(&fleet), container);
    worker.stop().await;
}
#[tokio::test]
async fn p10_a_parked_container_that_died_with_the_worker_is_lost() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let parent = fleet.run_job(&Job { handover: Handover::Live, ..fleet.job("parent", "true") }).await;
    fleet.wait_until_parked(&[&parent]).await;
    worker.crash().await;
    fleet.engine.kill(&the_container(&fleet));
    let (worker, _) = fleet.started().await;
    assert!(fleet.containers().await.is_empty(), "swept before hello");
    let child = fleet.child("child", "true", &parent);
    fleet.dispatch(&child).await;
    let lost = Outcome::infra(InfraStage::Prepare, InfraCause::SnapshotLost);
    assert_eq!(fleet.finished_of(&claim(&child)).await.result.outcome, lost);
    worker.stop().await;
}

/// The worker is killed after the child took its parent's container, before or after it started the child's command.
/// The child continues, and nobody else ever gets that container.
#[tokio::test]
async fn p19_a_taken_container_never_goes_back_to_the_parent_even_after_a_crash() {
    for started in [false, true] {
        let mut fleet = Fleet::new().await;
        let (worker, _) = fleet.started().await;
        let parent = Job { handover: Handover::Live, ..fleet.job("parent", "echo of the parent > /f") };
        let parent = fleet.run_job(&parent).await;
        fleet.wait_until_parked(&[&parent]).await;
        fleet.control(&worker, Control::Settled { claim: parent.claim.clone() }).await;
        fleet.wait_until_settled(&worker).await;
        let container = the_container(&fleet);

        let child = fleet.child("child", "cat /f; echo of the child > /f; await go", &parent);
        let start = fleet.engine.hold("start");
        fleet.dispatch(&child).await;
        assert_eq!(fleet.accepted().await, claim(&child));
        start.reached().await;
        if started {
            // Kill the worker between the command's start and the first event.
            worker.tap.set(".events", Mode::Hold);
            drop(start);
            worker.tap.holds("\"started\"").await;
            worker.crash().await;
        } else {
            worker.crash().await;
            drop(start);
        }
        let worker = adopts(&mut fleet, &child, if started { &Phase::Running } else { &Phase::Preparing }).await;
        fleet.heartbeat_where(|hb| hb.parked.is_empty()).await;

        // The coordinator may still count the parent's container as parked.
        fleet.engine.raise("go");
        let finished = fleet.finished_of(&claim(&child)).await;
        assert_eq!(finished.result.outcome, Outcome::Passed);
        assert_eq!(log_of(&mut fleet, &finished).await.0, "of the parent\n", "once");
        assert_eq!(the_container(&fleet), container);
        let retry = Job { attempt: Attempt(2), ..fleet.child("child", "cat /f", &parent) };
        let lost = Outcome::infra(InfraStage::Prepare, InfraCause::SnapshotLost);
        assert_eq!(fleet.run_job(&retry).await.result.outcome, lost);
        worker.stop().await;
    }
}
#[tokio::test]
async fn a_stopping_worker_commits_parked_containers_and_removes_them() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let parent = Job { handover: Handover::Live, ..fleet.job("parent", "echo kept > /f") };
    let parent = fleet.run_job(&parent).await;
    fleet.wait_until_parked(&[&parent]).await;
    worker.stop().await;
    assert!(fleet.containers().await.is_empty());
    assert_eq!(fleet.engine.calls("end"), 1);

    let (worker, _) = fleet.started().await;
    let child = fleet.child("child", "cat /f", &parent);
    fleet.dispatch(&child).await;
    let finished = fleet.finished_of(&claim(&child)).await;
    assert_eq!(
        (&finished.result.outcome, log_of(&mut fleet, &finished).await.0.as_str()),
        (&Outcome::Passed, "kept\n")
    );
    worker.stop().await;
}
