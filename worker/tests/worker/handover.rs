//! Tests how a worker keeps a step's files for later steps, and for how long: in a parked container, in a snapshot, or
//! not at all.

use std::time::Duration;

use longshore_engine::prelude::*;
use longshore_protocol::control::Control;
use longshore_protocol::event::Event;
use longshore_protocol::job::{Base, Handover, Job};
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::output::{Offsets, Stream};
use longshore_protocol::{ImageHash, InfraCause, Outcome, SnapshotId};

use crate::fleet::{Fleet, cache_key, claim, fence};
use crate::parking::{live, passed_parent};

#[tokio::test]
async fn the_job_says_which_files_are_kept() {
    let mut fleet = Fleet::new().await;
    fleet.parked_max = Some(9);
    let (worker, _) = fleet.started().await;
    let key = cache_key();
    for (name, handover, parked) in [
        ("nothing", Handover::Nothing, false),
        ("live", Handover::Live, true),
        ("snapshot", Handover::Snapshot, false),
        ("always", Handover::Always, false),
        ("cached", Handover::Cached { id: key.clone() }, false),
    ] {
        let job = Job { handover: handover.clone(), ..fleet.job(name, "true") };
        let own = SnapshotId::ephemeral(&fence(&job, &worker.id));
        let finished = fleet.run_job(&job).await;
        let expected = match handover {
            Handover::Nothing | Handover::Live => None,
            Handover::Snapshot | Handover::Always => Some(own),
            Handover::Cached { id } => finished.result.image.map(|image| id.on_image(image)),
        };
        assert_eq!((finished.result.snapshot, finished.result.parked), (expected, parked), "{name}");
        // Promise 6: files of a failed step are kept only for users to inspect, never for a child step.
        let failed = Job { handover: job.handover, ..fleet.job(&format!("{name}, failed"), "exit 1") };
        let failed =
            Job { handover: if name == "cached" { Handover::Snapshot } else { failed.handover.clone() }, ..failed };
        let finished = fleet.run_job(&failed).await;
        assert_eq!((finished.result.snapshot.is_some(), finished.result.parked), (name == "always", false), "{name}");
    }
    worker.stop().await;
}
#[tokio::test]
async fn the_oldest_surplus_container_is_committed_and_removed() {
    let mut fleet = Fleet::new().await;
    fleet.parked_max = Some(2);
    let (worker, _) = fleet.started().await;
    let mut parents = Vec::new();
    for n in 0..4 {
        let parent = live(fleet.job(&n.to_string(), &format!("echo {n} > /f")));
        parents.push(fleet.run_job(&parent).await);
    }
    fleet.wait_until_parked(&[&parents[2], &parents[3]]).await;
    fleet.wait_for_containers(2).await;
    assert_eq!(fleet.snapshots().await.len(), 2);
    // The coordinator does not know these snapshots. The worker finds them by their attempts.
    for (n, parent) in parents.iter().enumerate() {
        assert_eq!((&parent.result.snapshot, parent.result.parked), (&None, true));
        let (finished, text) = fleet.run_and_read(&fleet.child(&format!("of {n}"), "cat /f", parent)).await;
        assert_eq!((finished.result.outcome, text), (Outcome::Passed, format!("{n}\n")));
    }
    worker.stop().await;
}
#[tokio::test]
async fn a_container_that_is_parked_too_long_is_committed_and_removed() {
    let mut fleet = Fleet::new().await;
    fleet.parked_for = Duration::from_millis(50);
    let (worker, _) = fleet.started().await;
    let parent = passed_parent(&mut fleet, Handover::Live).await;
    let own = SnapshotId::ephemeral(&fence(&fleet.job("parent", ""), &worker.id));
    fleet.heartbeat_where(|hb| hb.parked.is_empty() && hb.snapshots == [own.clone()]).await;
    fleet.wait_for_containers(0).await;
    let (finished, text) = fleet.run_and_read(&fleet.child("child", "cat /f", &parent)).await;
    assert_eq!((finished.result.outcome, text.as_str()), (Outcome::Passed, "of the parent\n"));
    worker.stop().await;
}
#[tokio::test]
async fn a_worker_that_parks_nothing_commits() {
    for direct in [false, true] {
        let mut fleet = Fleet::new().await;
        fleet.direct = direct;
        fleet.parked_max = if direct { None } else { Some(0) };
        let (worker, _) = fleet.started().await;
        let parent = live(fleet.job("parent", "echo of the parent > /f"));
        let finished = fleet.run_job(&parent).await;
        let own = SnapshotId::ephemeral(&fence(&parent, &worker.id));
        assert_eq!((&finished.result.snapshot, finished.result.parked), (&Some(own), false), "direct: {direct}");
        let (child, text) = fleet.run_and_read(&fleet.child("child", "cat /f", &finished)).await;
        assert_eq!((child.result.outcome, text.as_str()), (Outcome::Passed, "of the parent\n"));
        // Only a supervisor can measure a command's resource usage.
        assert_eq!(child.result.usage.is_none(), direct);
        fleet.wait_for_containers(0).await;
        worker.stop().await;
    }
}
#[tokio::test]
async fn files_in_volumes_are_not_passed_on_and_the_log_says_so_once() {
    let mut fleet = Fleet::new().await;
    fleet.engine.add_image("volumes:latest", &[], &["/volume"]);
    let (worker, _) = fleet.started().await;
    let base = Base::Image { reference: "volumes:latest".to_owned(), pinned: None };
    let parent = live(Job { base, ..fleet.job("parent", "echo x > /volume/f; echo y > /f") });
    let mut last = fleet.run_job(&parent).await;
    let log = fleet.log(&last.claim.clone(), Offsets::default(), last.result.output).await;
    assert!(log.text(Stream::Stderr).contains("/volume"), "{log:?}");
    for name in ["child", "grandchild"] {
        let child = live(fleet.child(name, "cat /f; [ ! -e /volume/f ] || echo handed on", &last));
        last = fleet.run_job(&child).await;
        let log = fleet.log(&claim(&child), Offsets::default(), last.result.output).await;
        assert_eq!((log.text(Stream::Stdout).as_str(), log.text(Stream::Stderr).as_str()), ("y\n", ""), "{name}");
    }
    worker.stop().await;
}

/// Commits may take at most a twentieth of the running time, while a lost container should cause little repeated work.
#[tokio::test]
async fn a_ten_minute_build_is_committed_and_the_short_steps_after_it_are_not() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let fetch = fleet.run_job(&live(fleet.job("fetch", "work 0.5; echo src > /src"))).await;
    assert_eq!((&fetch.result.snapshot, fetch.result.parked), (&None, true));
    let build = live(fleet.child("build", "work 600; echo built > /f", &fetch));
    let build = fleet.run_job(&build).await;
    assert!(build.result.snapshot.is_some() && !build.result.parked, "{build:?}");

    let mut last = build.clone();
    for n in 0..5 {
        let short = live(fleet.child(&format!("short {n}"), "work 0.1; echo more > /more", &last));
        last = fleet.run_job(&short).await;
        assert_eq!((&last.result.snapshot, last.result.parked), (&None, true), "{n}");
    }
    // The durations of the short steps add up until another commit is worth its cost.
    let short = live(fleet.child("the last short", "work 6.5; true", &last));
    let checkpoint = fleet.run_job(&short).await;
    assert!(checkpoint.result.snapshot.is_some() && !checkpoint.result.parked, "{checkpoint:?}");
    assert_eq!(fleet.engine.calls("commit"), 2);
    assert_eq!(fleet.engine.calls("create"), 2);

    // Whatever is lost later, the build is not repeated.
    let again = fleet.child("again", "cat /f; [ ! -e /more ] || echo a short step", &build);
    let (finished, text) = fleet.run_and_read(&again).await;
    assert_eq!((finished.result.outcome, text.as_str()), (Outcome::Passed, "built\n"));
    worker.stop().await;
}

/// Without this check, children restored from the snapshot would see different files than a single child that continues
/// in the parent's container.
#[tokio::test]
async fn files_that_no_snapshot_can_hold_are_reported_before_children_start() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let script = "echo one > /f; echo two > /.wh.f";
    let fork = Job { handover: Handover::Snapshot, ..fleet.job("fork", script) };
    let finished = fleet.run_job(&fork).await;
    assert!(finished.result.outcome.cause() == Some(InfraCause::ReservedNames), "{finished:?}");
    assert!(finished.result.outcome.to_string().contains(": /.wh.f;"), "{finished:?}");
    let log = fleet.log(&finished.claim, Offsets::default(), finished.result.output).await.text(Stream::Stderr);
    assert!(log.contains("/.wh.f"), "{log}");
    assert_eq!((finished.result.snapshot, finished.result.parked), (None, false));

    let parent = fleet.run_job(&live(fleet.job("parent", script))).await;
    let (finished, text) = fleet.run_and_read(&fleet.child("child", "cat /f /.wh.f", &parent)).await;
    assert_eq!((finished.result.outcome, text.as_str()), (Outcome::Passed, "one\ntwo\n"));
    worker.stop().await;
}

/// A snapshot that is neither removed nor reported would never be cleaned up.
#[tokio::test]
async fn p27_a_step_that_is_cancelled_during_its_commit_removes_the_snapshot_or_reports_it() {
    for (handover, left) in [(Handover::Snapshot, 0), (Handover::Cached { id: cache_key() }, 1)] {
        let mut fleet = Fleet::new().await;
        let (worker, _) = fleet.started().await;
        let job = Job { handover, ..fleet.job("a", "echo kept > /f") };
        let commit = fleet.engine.hold("commit");
        fleet.start_job(&job).await;
        commit.reached().await;
        fleet.control(&worker, Control::Cancel { claim: claim(&job), by: CancelledBy::User, at_once: false }).await;
        fleet.control(&worker, Control::Sync).await;
        assert!(matches!(fleet.event().await, Event::Records { .. }));
        drop(commit);

        let result = fleet.finished().await.result;
        assert_eq!(result.outcome, Outcome::Cancelled { by: CancelledBy::User });
        let snapshots = fleet.snapshots().await;
        assert_eq!((snapshots.len(), snapshots.first()), (left, result.snapshot.as_ref()));
        worker.stop().await;
    }
}

#[tokio::test]
async fn p7_snapshots_are_listed_once_and_followed() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let image = |name: &[u8]| cache_key().on_image(ImageHash::of(name));
    let first = image(b"first");
    let second = image(b"second");
    // Simulate snapshots that another worker on the same Engine has committed.
    for snapshot in [&first, &second] {
        fleet.engine.add_image(snapshot.as_str(), &[], &[]);
    }
    fleet.heartbeat_where(|hb| hb.snapshots == [second.clone(), first.clone()]).await;
    fleet.engine.remove_snapshot(&first).await.unwrap();
    fleet.heartbeat_where(|hb| hb.snapshots == [second.clone()]).await;
    fleet.wait_for_heartbeats(5).await;
    assert_eq!(fleet.engine.calls("watch_snapshots"), 1);
    // The Engine's events broke off. A new listing finds what was missed.
    let listing = fleet.engine.hold("watch_snapshots");
    fleet.engine.crash();
    listing.reached().await;
    fleet.engine.remove_snapshot(&second).await.unwrap();
    drop(listing);
    fleet.heartbeat_where(|hb| hb.snapshots.is_empty()).await;
    worker.stop().await;
}
