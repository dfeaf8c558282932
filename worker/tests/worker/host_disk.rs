//! Tests that a worker keeps the Engine's disk usage between the low and high watermarks (P27).

use longshore_engine::prelude::*;
use longshore_protocol::SnapshotId;
use longshore_protocol::control::Control;
use longshore_protocol::event::{Event, Phase};
use longshore_protocol::heartbeat::{EVICTABLE_MAX, SNAPSHOTS_MAX};
use longshore_protocol::job::{Base, Job};
use longshore_protocol::transfer::{Transfer, TransferFault};
use longshore_worker::Config;

use crate::fleet::{Fleet, PATIENCE, cache_key};
use crate::host::{Host, fault, snapshot};

#[tokio::test]
async fn p27_the_least_recently_used_go_until_the_disk_is_below_the_low_mark() {
    let mut host = Host::fake(|_| {}).await;
    host.fleet.engine.add_image("base:latest", &[], &[]);
    let mut steps = Vec::new();
    for _ in 0..5 {
        steps.push(host.commit(None, "true").await);
    }
    let names = |order: &[usize]| order.iter().map(|at| snapshot(&steps[*at])).collect::<Vec<_>>();
    host.output(&steps[0], "true").await;
    host.fleet.engine.set_disk(100, 59, 6);
    assert_eq!(host.fleet.heartbeat_where(|hb| hb.disk_free_bytes == Some(11)).await.evictable, []);
    assert_eq!(host.fleet.engine.calls("describe_snapshots"), 0);
    host.fleet.engine.set_disk(100, 60, 6);
    host.fleet.heartbeat_where(|hb| hb.evictable == names(&[1, 2, 3, 4, 0])).await;

    let mut neighbour = Host::start(host.fleet.engine.another(), |_| {}).await;
    neighbour.fleet.heartbeat_where(|hb| hb.evictable == names(&[1, 2, 3, 4, 0])).await;
    neighbour.stop().await;

    // Three images must not be evicted: an attempt uses one, a transfer uses another, and the first name is not ours.
    let child = host.job(Some(&steps[1]), "await never");
    host.fleet.start_job(&child).await;
    let _read = host.fleet.engine.hold("read_layers");
    host.order_push(snapshot(&steps[2]), false).await;
    let snapshots = [vec![SnapshotId("base:latest".into())], names(&[1, 2, 3, 4, 0])].concat();
    host.order(Control::Evict { snapshots }).await;
    let after = host.fleet.heartbeat_where(|hb| hb.evictable.is_empty()).await;
    assert_eq!((after.snapshots, after.disk_free_bytes), (names(&[2, 1, 0]), Some(22)));
    assert!(host.fleet.engine.find_image("base").await.unwrap().is_some());
}

#[tokio::test]
async fn p27_snapshots_beyond_those_that_a_heartbeat_lists_are_offered_too() {
    let mut fleet = Fleet::new().await;
    let names: Vec<_> = (0..=SNAPSHOTS_MAX).map(|n| SnapshotId(format!("longshore/cache:{n:040}"))).collect();
    for name in &names {
        fleet.engine.add_image(name.as_str(), &[], &[]);
    }
    fleet.engine.set_disk(100, 90, 0);
    let (worker, _) = fleet.started().await;
    assert_eq!(fleet.heartbeat_where(|hb| !hb.evictable.is_empty()).await.evictable, names[..EVICTABLE_MAX]);
    worker.stop().await;
}

#[tokio::test]
async fn p27_a_nearly_full_host_claims_nothing_until_it_has_room() {
    let mut fleet = Fleet::new().await;
    let config = Config { metrics_listen: Some(([127, 0, 0, 1], 0).into()), ..fleet.config() };
    let worker = fleet.start_with(config).await.unwrap();
    assert!(matches!(fleet.event().await, Event::Hello(_)));
    fleet.engine.set_disk(100, 98, 0);
    fleet.heartbeat_where(|hb| hb.disk_full && hb.slots_free == 0).await;
    fleet.dispatch(&fleet.job("a", "true")).await;
    let http = longshore_protocol::http::plain().no_proxy().build().unwrap();
    let ready = http.get(format!("http://{}/readyz", worker.listens_on.unwrap())).send().await.unwrap();
    assert_eq!(ready.text().await.unwrap(), "the Engine's disk is nearly full\n");
    fleet.wait_for_heartbeats(3).await;
    assert_eq!(fleet.heartbeat().await.attempts, []);
    // On a large disk, 2% of free space is enough to claim jobs again.
    fleet.engine.set_disk(100 << 30, 98 << 30, 0);
    assert!(fleet.finished().await.result.outcome.is_passed());
    worker.stop().await;
}

#[tokio::test]
async fn p27_a_nearly_full_host_pushes_and_does_not_fetch() {
    let mut host = Host::fake(|_| {}).await;
    let parent = host.commit(None, "echo hello > /file").await;
    host.fleet.engine.set_disk(100, 98, 0);
    host.fleet.heartbeat_where(|hb| hb.disk_full).await;
    let pushed = Transfer { snapshot: cache_key(), ..host.push(&parent).await };
    assert_eq!(fault(&host.fetch(&pushed).await), TransferFault::CannotFetch);
}

#[tokio::test]
async fn p27_under_pressure_the_images_that_the_worker_has_pulled_go_least_recently_used_first() {
    let mut fleet = Fleet::new().await;
    fleet.engine.add_image("theirs:1", &[], &[]);
    let (worker, _) = fleet.started().await;
    let on = |fleet: &Fleet, step: &str, image: &str, script: &str| Job {
        base: Base::Image { reference: image.to_owned(), pinned: None },
        ..fleet.job(step, script)
    };
    for (n, image) in ["again:1", "old:1", "theirs:1", "replaced:1", "again:1"].into_iter().enumerate() {
        assert!(fleet.run_job(&on(&fleet, &n.to_string(), image, "true")).await.result.outcome.is_passed());
        fleet.wait_for_heartbeats(1).await; // uses are noted in milliseconds
    }
    fleet.engine.add_image("replaced:1", &[("/by", "somebody else")], &[]);
    worker.stop().await;

    // The restarted worker remembers the images that it pulled, and removes none while the disk has room.
    let (worker, _) = fleet.started().await;
    fleet.dispatch(&on(&fleet, "runs", "busy:1", "await never")).await;
    fleet.heartbeat_where(|hb| hb.attempts.iter().any(|record| record.phase == Phase::Running)).await;
    let engine = fleet.engine.clone();
    let here = async || {
        let mut here = Vec::new();
        for image in ["again:1", "old:1", "theirs:1", "replaced:1", "busy:1"] {
            here.extend(engine.find_image(image).await.unwrap().map(|_| image));
        }
        here
    };
    fleet.wait_for_heartbeats(15).await;
    assert_eq!(here().await.len(), 5);
    // The first removal makes enough room.
    let removal = fleet.engine.hold("remove_host_cache");
    fleet.engine.set_disk(100 << 30, 91 << 30, 0);
    tokio::time::timeout(PATIENCE, removal.reached()).await.unwrap();
    fleet.engine.set_disk(100 << 30, 10 << 30, 0);
    drop(removal);
    let removed = async {
        while here().await.len() == 5 {
            fleet.heartbeat().await;
        }
    };
    tokio::time::timeout(PATIENCE, removed).await.unwrap();
    assert_eq!(here().await, ["again:1", "theirs:1", "replaced:1", "busy:1"]);

    fleet.engine.set_disk(100 << 30, 91 << 30, 0);
    fleet.heartbeat_where(|_| engine.calls("remove_host_cache") >= 5).await;
    assert_eq!(here().await, ["theirs:1", "replaced:1", "busy:1"]);
    worker.stop().await;
}
