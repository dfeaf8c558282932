//! Outputs reach a step on another host whole, also after a worker's death and from the cache.

use longshore_core::view::RunOutcome;
use longshore_tests::fan_out::BUSYBOX;
use longshore_tests::proxy::{Direction, Fault, Proxy};
use longshore_tests::{Fleet, FleetBuilder};

/// Each execution of `produce` writes different bytes, so equal checksums show that it ran only once.
fn pipeline(cache: bool) -> String {
    format!(
        r#"
name: outputs
defaults: {{image: "{BUSYBOX}", workdir: /work}}
steps:
  - name: produce
    cache: {cache}
    run: |
      head -c 3000000 /dev/urandom > data
      echo "sum=$(md5sum data)" | tee "$LONGSHORE_OUTPUT"
    outputs: [data]
  - name: consume
    pool: other
    inputs: [{{from: produce, target: /work}}]
    env: {{SUM: "${{{{ steps.produce.sum }}}}"}}
    run: echo "$SUM" | md5sum -c -s && echo "sum=$SUM"
"#
    )
}

fn two_pools() -> FleetBuilder {
    Fleet::new().worker("one", 1).worker("two", 2).args(&["--pool", "other"])
}

#[tokio::test]
#[ignore = "long: kills a worker and waits for its return"]
async fn a_worker_that_dies_with_outputs_half_sent_sends_them_whole_and_once() {
    let mut fleet = two_pools().lease_secs(60).prepare();
    let proxy = Proxy::start(fleet.address()).await;
    fleet.route("one", &proxy);
    fleet.start().await;
    proxy.plan(Direction::Upload, Fault::HoldBody);
    let id = fleet.submit(&pipeline(false)).await.id;
    proxy.faults_happen().await;
    let half_sent = fleet.run(id).step("produce").await;
    assert_eq!((half_sent.outcome, half_sent.outputs), (None, None));

    fleet.kill_worker("one").await;
    proxy.heal();
    fleet.start_worker("one").await;
    let run = fleet.run(id);
    let view = run.settles(RunOutcome::Passed).await;
    assert!(view.steps.iter().all(|step| step.attempts.len() == 1), "{view:#?}");
    assert_eq!(run.log("consume").await, run.log("produce").await);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_cache_hit_brings_back_outputs_and_values() {
    let fleet = two_pools().start().await;
    // Use a unique cache key, because all tests share the Docker Engines.
    let pipeline =
        pipeline(true).replace("workdir: /work", &format!("workdir: /work, env: {{OF: {}}}", fleet.prefix()));
    let first = fleet.submit(&pipeline).await;
    first.settles(RunOutcome::Passed).await;
    let second = fleet.submit(&pipeline).await;
    second.settles(RunOutcome::Passed).await;

    assert!(second.step("produce").await.cached && !second.step("consume").await.cached);
    assert_eq!(second.log("consume").await, first.log("produce").await);
    let data = std::fs::metadata(fleet.download(second.id, "produce").await.join("data"));
    assert_eq!(data.expect("an output").len(), 3_000_000);
    first.remove_snapshots().await;
    fleet.check_and_stop().await;
}
