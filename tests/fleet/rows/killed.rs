//! Hosts that die and never return.

use longshore_tests::fan_out::{FanOut, nothing_ran_twice};
use longshore_tests::host::run_command;
use longshore_tests::proxy::{Direction, Fault};
use longshore_tests::services;

use crate::files;
use crate::scenario::{MOVE, Scenario, hosts, proxy_for, until};

pub(super) async fn holder() -> String {
    let mut scenario = Scenario::with_pools(&["default", "default", "gate"], &[]).await;
    let run = scenario.submit(FanOut { gate: Some("gate"), ..FanOut::of(6, 0) }).await;
    let (holder, _) = scenario.prepared(run).await;
    scenario.kill(holder).await;
    scenario.fleet.run(run).open_gate("gate").await;
    scenario.passes(run).await;
    let why = scenario.rebuilt_once(run).await;
    scenario.finish(why).await
}

pub(super) async fn sender() -> String {
    let mut fleet = hosts(&["default", "other", "default"], &[]).prepare();
    let proxy = proxy_for(&mut fleet, "one").await;
    let mut scenario = Scenario::start(fleet, &["one", "two"]).await;
    proxy.plan(Direction::Upload, Fault::HoldBody);
    let run = scenario.submit(MOVE).await;
    proxy.faults_happen().await;
    scenario.kill("one").await;
    drop(proxy);
    scenario.join(&["three"]).await;
    scenario.passes(run).await;
    scenario.rebuilt_once(run).await;
    let unfinished = files::below(&files::blob_dir(&scenario.fleet).join("incoming"));
    assert!(unfinished.is_empty(), "a part of the layer is left: {unfinished:?}");
    let why = scenario.why_says(run, "child[n=1]", &["could not push"]).await;
    scenario.finish(format!("rebuilt once; {why}")).await
}

pub(super) async fn receiver() -> String {
    let mut fleet = hosts(&["default", "other", "other"], &[]).prepare();
    let proxy = proxy_for(&mut fleet, "two").await;
    let mut scenario = Scenario::start(fleet, &["one", "two"]).await;
    proxy.plan(Direction::Download, Fault::HoldBody);
    let run = scenario.submit(MOVE).await;
    proxy.faults_happen().await;
    scenario.kill("two").await;
    scenario.join(&["three"]).await;
    nothing_ran_twice(&scenario.passes(run).await);
    let why = scenario.why_says(run, "child[n=1]", &["could not fetch"]).await;
    scenario.finish(format!("nothing ran twice; {why}")).await
}

pub(super) async fn queues() -> String {
    let fleet = hosts(&["default", "other"], &[]).coordinator_args(&["--keep-queues", "1s"]);
    let mut scenario = Scenario::start(fleet.prepare(), &["one", "two"]).await;
    let ids = scenario.ids.clone();
    let queues = || {
        let names = run_command(&services::env("LONGSHORE_TEST_RABBITMQCTL"), &["list_queues", "--silent", "name"]);
        ["one", "two"].map(|host| names.matches(ids[host].as_str()).count())
    };
    assert_eq!(queues(), [2, 2], "each worker has a queue for jobs and one for control");
    scenario.kill("two").await;
    scenario.until_host("two", "lost", |view| !view.alive).await;
    until("only the lost worker's queues are deleted", || async { queues() == [2, 0] }).await;
    scenario.join(&["two"]).await;
    scenario.passes(scenario.submit(MOVE).await).await;
    scenario.finish("its 2 queues were deleted; started after all, it works again".to_owned()).await
}
