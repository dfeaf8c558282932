//! Disks that are full, or nearly.

use longshore_protocol::RunId;
use longshore_tests::disk::SmallDisk;
use longshore_tests::fan_out::{FanOut, nothing_ran_twice, starts_by_worker};
use longshore_tests::proxy::{Direction, Fault};
use longshore_tests::services;

use crate::engines::{self, SMALL_DISK, SmallEngine, has_image};
use crate::files;
use crate::scenario::{MOVE, NOTHING_PARKED, Scenario, hosts, hosts_beside, proxy_for, until};

/// The disk usage thresholds for eviction, in percent. Two snapshots must be evicted to get from above the high
/// threshold to below the low one.
const HIGH: u64 = 50;
const LOW: u64 = 45;

/// A snapshot that takes 4% of a small disk.
const LARGE: FanOut = FanOut { bytes: 21_000_000, ..FanOut::of(1, 0) };

pub(super) async fn sender() -> String {
    children_of_a_full_host(&[], &["pushed"]).await
}

/// The sending host needs a temporary file only when it pushes to a registry.
pub(super) async fn sender_to_registry() -> String {
    let registry = format!("{}/fleet/full", services::env("LONGSHORE_TEST_REGISTRY"));
    children_of_a_full_host(&["--registry", &registry], &["could not push", "space"]).await
}

/// Runs the children of a step whose host has a full disk. The output of `longshore why` must contain `words`.
async fn children_of_a_full_host(args: &[&str], words: &[&str]) -> String {
    let small = SmallEngine::start();
    let [_, two, three] = engines::shared();
    let fleet = hosts_beside(&[small.address.clone(), two, three], &["default", "default", "gate"], args).prepare();
    let state = SmallDisk::mount(fleet.worker_state("one"), SMALL_DISK);
    let mut scenario = Scenario::start(fleet, &["one", "three"]).await;
    let run = scenario.submit(FanOut { gate: Some("gate"), bytes: LARGE.bytes, ..FanOut::of(4, 0) }).await;
    scenario.prepared(run).await;
    scenario.join(&["two"]).await;
    small.disk.fill();
    state.fill();
    says_it_is_full(&scenario, "one").await;
    scenario.fleet.run(run).open_gate("gate").await;
    let view = scenario.passes(run).await;
    assert!(starts_by_worker(&view).into_keys().eq([&scenario.ids["two"]]), "the full host took work");
    let why = scenario.why_says(run, "child[n=1]", words).await;
    small.disk.free();
    state.free();
    scenario.finish(format!("the other host ran every child; {why}")).await
}

pub(super) async fn receiver() -> String {
    let small = SmallEngine::start();
    let [one, ..] = engines::shared();
    let mut fleet = hosts_beside(&[one, small.address.clone()], &["default", "other"], &[]).prepare();
    let proxy = proxy_for(&mut fleet, "two").await;
    let scenario = Scenario::start(fleet, &["one", "two"]).await;
    proxy.plan(Direction::Download, Fault::HoldBody);
    let run = scenario.submit(MOVE).await;
    proxy.faults_happen().await;
    small.disk.fill();
    proxy.heal();
    let why = scenario.why_says(run, "child[n=1]", &["could not fetch", "space"]).await;
    says_it_is_full(&scenario, "two").await;
    small.disk.free();
    nothing_ran_twice(&scenario.passes(run).await);
    scenario.finish(format!("passed once there was room; {why}")).await
}

pub(super) async fn store() -> String {
    let fleet = hosts(&["default", "other"], &[]).prepare();
    let disk = SmallDisk::mount(&files::blob_dir(&fleet), "64m");
    let scenario = Scenario::start(fleet, &["one", "two"]).await;
    let mut why = String::new();
    // A large layer is refused while it is still being packed.
    for bytes in [MOVE.bytes, LARGE.bytes] {
        disk.fill();
        let run = scenario.submit(FanOut { bytes, ..MOVE }).await;
        why = scenario.why_says(run, "child[n=1]", &["could not push", " 507"]).await;
        disk.free();
        nothing_ran_twice(&scenario.passes(run).await);
    }
    scenario.finish(format!("passed once there was room; {why}")).await
}

async fn says_it_is_full(scenario: &Scenario, host: &str) {
    scenario.until_host(host, "with a full disk", |view| view.disk_full).await;
    let workers = scenario.fleet.cli(&["workers"]).await;
    assert!(workers.contains("disk nearly full"), "longshore workers: {workers}");
}

pub(super) async fn eviction() -> String {
    let small = SmallEngine::start();
    let foreign = engines::build_local_image(&small.address);
    let fleet = hosts_beside(std::slice::from_ref(&small.address), &["default"], NOTHING_PARKED);
    let fleet = fleet.args(&["--disk-high", &HIGH.to_string(), "--disk-low", &LOW.to_string()]);
    let scenario = Scenario::start(fleet.prepare(), &["one"]).await;
    let open = scenario.submit(FanOut { gate: Some("default"), ..FanOut::of(2, 0) }).await;
    let (_, needed) = scenario.prepared(open).await;
    let mut cached = Vec::new();
    for key in ["a", "b", "c", "d"] {
        cached.push(scenario.prepared(use_cached(&scenario, key).await).await.1);
    }
    use_cached(&scenario, "a").await;

    small.disk.fill_to(HIGH + 1);
    until("the disk is below its low mark", || async { small.disk.percent_used() < LOW }).await;
    assert!(has_image(&small.address, &needed), "the oldest snapshot is gone, which a run needs");
    scenario.fleet.run(open).open_gate("gate").await;
    nothing_ran_twice(&scenario.passes(open).await);
    let kept: Vec<bool> = cached.iter().map(|snapshot| has_image(&small.address, snapshot)).collect();
    assert_eq!(kept, [true, false, false, true], "kept of a, b, c, d; a was used last");
    assert!(has_image(&small.address, &foreign), "an image of somebody else is gone");
    let evidence = format!("from {}% to {}%: the 2 least recently used went", HIGH + 1, small.disk.percent_used());

    small.disk.free();
    use_cached(&scenario, "b").await;
    scenario.finish(format!("{evidence}, a needed one and a foreign image stayed; an evicted key works again")).await
}

/// Runs a child on the cached files of this key.
async fn use_cached(scenario: &Scenario, key: &str) -> RunId {
    let run = scenario.submit(FanOut { keys: &[&format!("cache: {{key: {key}}}")], ..LARGE }).await;
    scenario.passes(run).await;
    run
}
