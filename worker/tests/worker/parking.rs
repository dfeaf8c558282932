//! P19: tests how containers that are parked (kept for child steps) are taken, shared and released.

use longshore_engine::{ContainerName, EngineError};
use longshore_protocol::control::Control;
use longshore_protocol::event::{Event, Finished};
use longshore_protocol::job::{Handover, Job, Network, Resources};
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::output::{Offsets, Stream};
use longshore_protocol::{Attempt, InfraStage, Outcome};

use crate::fleet::{Fleet, PATIENCE, claim, fence};

pub(crate) fn live(job: Job) -> Job {
    Job { handover: Handover::Live, ..job }
}

/// Removes the snapshot from a result, to imitate a coordinator that does not know about the snapshot.
fn without_snapshot(mut finished: Finished) -> Finished {
    finished.result.snapshot = None;
    finished
}

fn lost() -> Outcome {
    Outcome::infra(InfraStage::Prepare, InfraCause::SnapshotLost)
}

/// A parent that wrote `/f`. Its container is parked, unless it has become a snapshot.
pub(crate) async fn passed_parent(fleet: &mut Fleet, handover: Handover) -> Finished {
    let parent = Job { handover, ..fleet.job("parent", "echo of the parent > /f") };
    let finished = fleet.run_job(&parent).await;
    assert_eq!(
        (&finished.result.outcome, finished.result.parked),
        (&Outcome::Passed, parent.handover == Handover::Live)
    );
    finished
}
#[tokio::test]
async fn a_single_child_continues_in_its_parents_container() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let parent = passed_parent(&mut fleet, Handover::Live).await;
    assert_eq!(parent.result.snapshot, None);
    let container = fleet.container.clone();
    assert_eq!(container, ContainerName::of(&fence(&fleet.job("parent", ""), &worker.id)).to_string());
    fleet.wait_until_parked(&[&parent]).await;

    let child = fleet.child("child", "cat /f; echo $LONGSHORE_STEP", &parent);
    let (finished, text) = fleet.run_and_read(&child).await;
    assert_eq!((finished.result.outcome, finished.result.parked), (Outcome::Passed, false));
    assert_eq!(text, "of the parent\nchild\n");
    assert_eq!(fleet.container, container, "a container keeps its name for life");
    assert_eq!((fleet.engine.calls("create"), fleet.engine.calls("commit")), (1, 0));
    fleet.wait_until_parked(&[]).await;
    fleet.wait_for_containers(0).await;
    worker.stop().await;
}
#[tokio::test]
async fn a_chain_of_short_steps_needs_one_container_and_no_commit() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let mut last = fleet.run_job(&live(fleet.job("0", "echo 0 > /f"))).await;
    // Use so few steps that their real duration stays below the threshold for a commit.
    for n in 1..20 {
        let job = live(fleet.child(&n.to_string(), &format!("work 0.01; echo {n} >> /f"), &last));
        last = fleet.run_job(&job).await;
        assert_eq!(
            (&last.result.outcome, last.result.parked, &last.result.snapshot),
            (&Outcome::Passed, true, &None),
            "{n}"
        );
    }
    let (_, text) = fleet.run_and_read(&fleet.child("end", "cat /f", &last)).await;
    assert_eq!(text, (0..20).map(|n| n.to_string() + "\n").collect::<String>());
    assert_eq!((fleet.engine.calls("create"), fleet.engine.calls("commit")), (1, 0));
    worker.stop().await;
}
#[tokio::test]
async fn a_parked_container_takes_no_slot() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let parent = passed_parent(&mut fleet, Handover::Live).await;
    fleet.heartbeat_where(|hb| hb.slots_free == 1 && hb.parked == [parent.claim.clone()]).await;
    assert_eq!(fleet.run_job(&fleet.job("other", "true")).await.result.outcome, Outcome::Passed);
    fleet.wait_until_parked(&[&parent]).await;
    worker.stop().await;
}
#[tokio::test]
async fn a_snapshot_frees_its_container_and_all_children_get_the_same_files() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let parent = passed_parent(&mut fleet, Handover::Snapshot).await;
    let container = fleet.container.clone();
    let mut containers = Vec::new();
    for name in ["first", "second", "third"] {
        let child = fleet.child(name, &format!("cat /f; echo {name} > /f"), &parent);
        let (finished, text) = fleet.run_and_read(&child).await;
        assert_eq!((finished.result.outcome, text.as_str()), (Outcome::Passed, "of the parent\n"), "{name}");
        containers.push(fleet.container.clone());
    }
    assert!(containers.iter().all(|used| *used == container), "{containers:?}");
    assert_eq!(fleet.engine.calls("commit"), 1);
    worker.stop().await;
}

/// The coordinator expected one child, but two came: one of them was sent again, for example.
#[tokio::test]
async fn p19_two_children_that_race_for_a_parked_container_both_get_its_files() {
    let mut fleet = Fleet::new().await;
    fleet.slots = 2;
    let (worker, _) = fleet.started().await;
    let cleaning = fleet.engine.hold("clean");
    let parent = passed_parent(&mut fleet, Handover::Live).await;
    cleaning.reached().await;
    for name in ["one", "two"] {
        let child = fleet.child(name, &format!("cat /f; echo {name} > /f"), &parent);
        fleet.dispatch(&child).await;
        assert_eq!(fleet.accepted().await, claim(&child));
    }
    assert_eq!(fleet.engine.calls("start"), 1, "nothing starts in a container that is being cleaned");
    drop(cleaning);
    for _ in 0..2 {
        let finished = fleet.finished().await;
        assert_eq!(
            (finished.result.outcome, finished.result.output.stdout),
            (Outcome::Passed, "of the parent\n".len() as u64)
        );
    }
    worker.stop().await;
}
#[tokio::test]
async fn p19_a_retry_never_gets_the_files_of_the_failed_attempt() {
    for (handover, second) in [(Handover::Live, None), (Handover::Snapshot, Some("of the parent\n"))] {
        let mut fleet = Fleet::new().await;
        let (worker, _) = fleet.started().await;
        let parent = passed_parent(&mut fleet, handover).await;
        let container = fleet.container.clone();
        let child = fleet.child("child", "cat /f; echo of the child > /f; kill -9 $$", &parent);
        assert_eq!(fleet.run_job(&child).await.result.outcome, Outcome::Signaled { signal: 9 });
        assert_eq!(fleet.container, container);

        let retry = Job { attempt: Attempt(2), ..fleet.child("child", "cat /f", &parent) };
        let finished = fleet.run_job(&retry).await;
        match second {
            Some(files) => {
                assert_eq!(finished.result.outcome, Outcome::Passed);
                assert_eq!(finished.result.output.stdout, files.len() as u64);
            }
            // The parent is rebuilt: nobody may use the files in that container.
            None => assert_eq!(finished.result.outcome, lost()),
        }
        worker.stop().await;
    }
}

/// The child starts after the commit, from the snapshot.
#[tokio::test]
async fn p19_a_child_waits_for_the_commit_of_an_evicted_container() {
    let mut fleet = Fleet::new().await;
    fleet.parked_max = Some(1);
    fleet.slots = 2;
    let (worker, _) = fleet.started().await;
    let first = passed_parent(&mut fleet, Handover::Live).await;
    fleet.wait_until_parked(&[&first]).await;
    let commit = fleet.engine.hold("commit");
    let second = fleet.run_job(&live(fleet.job("second", "true"))).await;
    commit.reached().await;
    let child = fleet.child("child", "cat /f", &first);
    fleet.dispatch(&child).await;
    assert_eq!(fleet.accepted().await, claim(&child));
    assert_eq!(fleet.engine.calls("start"), 2, "the two parents");
    drop(commit);
    let finished = fleet.finished().await;
    assert_eq!(
        (finished.result.outcome, finished.result.output.stdout),
        (Outcome::Passed, "of the parent\n".len() as u64)
    );
    fleet.wait_until_parked(&[&second]).await;
    worker.stop().await;
}
#[tokio::test]
async fn released_files_are_removed() {
    for handover in [Handover::Live, Handover::Snapshot] {
        let mut fleet = Fleet::new().await;
        let (worker, _) = fleet.started().await;
        let parent = passed_parent(&mut fleet, handover).await;
        fleet.heartbeat_where(|hb| hb.parked.len() + hb.snapshots.len() == 1).await;
        for _ in 0..2 {
            fleet.control(&worker, Control::Release { claim: parent.claim.clone() }).await;
        }
        fleet.heartbeat_where(|hb| hb.parked.is_empty() && hb.snapshots.is_empty()).await;
        fleet.wait_for_containers(0).await;
        assert_eq!(fleet.snapshots().await, []);
        let late = fleet.child("late", "cat /f", &without_snapshot(parent));
        assert_eq!(fleet.run_job(&late).await.result.outcome, lost());
        worker.stop().await;
    }
}
#[tokio::test]
async fn p19_a_release_does_not_touch_a_taken_container() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let parent = passed_parent(&mut fleet, Handover::Live).await;
    let child = fleet.child("child", "await go; cat /f", &parent);
    fleet.start_job(&child).await;
    fleet.control(&worker, Control::Release { claim: parent.claim.clone() }).await;
    // Control messages are handled in order, so the response to this one proves that the release has been handled.
    fleet.control(&worker, Control::Sync).await;
    assert!(matches!(fleet.event().await, Event::Records { .. }));
    fleet.engine.raise("go");
    let finished = fleet.finished().await;
    assert_eq!(
        (finished.result.outcome, finished.result.output.stdout),
        (Outcome::Passed, "of the parent\n".len() as u64)
    );
    worker.stop().await;
}
#[tokio::test]
async fn limits_are_changed_in_place_and_other_differences_need_a_new_container() {
    /// What a child asks for, and whether the container can be changed to it.
    type Want = (&'static str, fn(&mut Job), bool);
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let wants: [Want; 3] = [
        (
            "limits",
            |job| job.spec.resources = Resources { memory_bytes: Some(1 << 30), cpus: None, pids: Some(7) },
            true,
        ),
        ("network", |job| job.spec.network = Network::Bridge, false),
        ("tenant", |job| job.tenant = "another".to_owned(), false),
    ];
    for (n, (name, want, in_place)) in wants.into_iter().enumerate() {
        let mut parent = live(fleet.job(&format!("parent {n}"), "echo of the parent > /f"));
        parent.attempt = Attempt(3);
        let parent = fleet.run_job(&parent).await;
        assert_eq!((parent.result.snapshot.clone(), parent.result.parked), (None, true));
        let container = fleet.container.clone();
        let mut child = live(fleet.child(name, "cat /f", &parent));
        want(&mut child);
        let (finished, text) = fleet.run_and_read(&child).await;
        assert_eq!((finished.result.outcome, text.as_str()), (Outcome::Passed, "of the parent\n"), "{name}");
        assert_eq!(fleet.container == container, in_place, "{name}");
        if in_place {
            let limits = fleet.engine.limits(&ContainerName::parse(&container).unwrap());
            assert_eq!(limits, Some(child.spec.resources));
        }
    }
    worker.stop().await;
}
#[tokio::test]
async fn if_a_container_cannot_be_cleaned_the_child_gets_a_new_one_and_its_log_says_why() {
    let mut fleet = Fleet::new().await;
    fleet.slots = 2;
    let (worker, _) = fleet.started().await;
    fleet.engine.unfit_next("a process that nothing ends");
    // The child's job arrives while the container is still being cleaned, which is the usual case.
    let cleaning = fleet.engine.hold("clean");
    let parent = passed_parent(&mut fleet, Handover::Live).await;
    let container = fleet.container.clone();
    cleaning.reached().await;
    let child = fleet.child("child", "cat /f", &parent);
    let asked = fleet.engine.calls("way");
    fleet.dispatch(&child).await;
    assert_eq!(fleet.accepted().await, claim(&child));
    let asks = async {
        while fleet.engine.calls("way") == asked {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, asks).await.expect("the child asks for `way`");
    // That was the child's last call before it waits for the container. When a later job has finished, the child is
    // waiting.
    let later = fleet.job("later", "true");
    assert_eq!(fleet.run_job(&later).await.result.outcome, Outcome::Passed);
    drop(cleaning);
    let finished = fleet.finished().await;
    assert_eq!(finished.result.outcome, Outcome::Passed);
    assert_ne!(fleet.container, container);
    let log = fleet.log(&claim(&child), Offsets::default(), finished.result.output).await;
    assert_eq!(log.text(Stream::Stdout), "of the parent\n");
    assert!(log.text(Stream::Stderr).contains("a process that nothing ends"), "{log:?}");
    worker.stop().await;
}
/// A dead container can usually be committed. If not, the parent is rebuilt.
#[tokio::test]
async fn p20_a_container_that_died_while_parked_is_committed_or_its_files_are_lost() {
    for can_commit in [true, false] {
        let mut fleet = Fleet::new().await;
        let (worker, _) = fleet.started().await;
        let parent = passed_parent(&mut fleet, Handover::Live).await;
        fleet.wait_until_parked(&[&parent]).await;
        if !can_commit {
            fleet.engine.fail_next("commit", EngineError::Gone { name: fleet.container.clone() });
        }
        fleet.engine.kill(&ContainerName::parse(&fleet.container).unwrap());
        let finished = fleet.run_job(&fleet.child("child", "cat /f", &parent)).await;
        if can_commit {
            assert_eq!(
                (finished.result.outcome, finished.result.output.stdout),
                (Outcome::Passed, "of the parent\n".len() as u64)
            );
        } else {
            assert_eq!(finished.result.outcome, lost());
        }
        fleet.wait_for_containers(0).await;
        worker.stop().await;
    }
}
