//! Somebody removes a layer, a blob or an image while a run needs it.

use std::path::PathBuf;

use longshore_core::view::RunOutcome;
use longshore_protocol::RunId;
use longshore_tests::engine::{self, has_image, images, remove_images};
use longshore_tests::fan_out::{BUSYBOX, FanOut, nothing_ran_twice, starts_by_worker};
use longshore_tests::gate::GATE;
use longshore_tests::proxy::{Direction, Fault};
use longshore_tests::services;

use crate::files;
use crate::scenario::{MOVE, NOTHING_PARKED, Scenario, hosts, proxy_for};

pub(super) async fn layer() -> String {
    is_rebuilt_after(remove_top_layer, "default").await
}

pub(super) async fn sent_layer() -> String {
    is_rebuilt_after(remove_top_layer, "other").await
}

pub(super) async fn image() -> String {
    is_rebuilt_after(remove_image, "default").await
}

/// Damages the only copy of a snapshot before children in this pool need it.
async fn is_rebuilt_after(damage: fn(&str, &str), pool: &str) -> String {
    let scenario = Scenario::with_pools(&["default", "other"], NOTHING_PARKED).await;
    let run = scenario.submit(FanOut { pool, gate: Some("other"), ..FanOut::of(4, 0) }).await;
    let (holder, snapshot) = scenario.prepared(run).await;
    damage(scenario.fleet.engine_of(holder), &snapshot);
    scenario.fleet.run(run).open_gate("gate").await;
    scenario.passes(run).await;
    let why = scenario.rebuilt_once(run).await;
    scenario.finish(why).await
}

pub(super) async fn layer_in_use() -> String {
    let scenario = Scenario::with_pools(&["default"], NOTHING_PARKED).await;
    let mut why = String::new();
    // Without the layer one command passes and the other fails. Neither result counts.
    for command in ["ls /tests || true", "ls /tests"] {
        let pipeline = format!(
            r"
name: layer
steps:
  - name: prepare
    image: {BUSYBOX}
    run: mkdir /tests; echo $LONGSHORE_RUN > /tests/one
  - name: child
    from: prepare
    run: if [ $LONGSHORE_ATTEMPT = 1 ]; then {GATE}; fi; {command}
"
        );
        let run = scenario.fleet.submit(&pipeline).await;
        let (holder, snapshot) = scenario.prepared(run.id).await;
        run.until_running("child").await;
        remove_top_layer(scenario.fleet.engine_of(holder), &snapshot);
        run.open_gate("child").await;
        run.settles(RunOutcome::Passed).await;
        assert_eq!(run.log("child").await, "one\n", "{command}");
        why = scenario.why_says(run.id, "child", &["lost its layer"]).await;
    }
    scenario.finish(why).await
}

pub(super) async fn fetched_layer() -> String {
    let scenario = Scenario::with_pools(&["default", "other"], NOTHING_PARKED).await;
    let pipeline = format!(
        r"
name: fetched
steps:
  - {{name: prepare, image: '{BUSYBOX}', run: echo one > /file}}
  - {{name: above, from: prepare, pool: other, run: touch /more, snapshot: always}}
  - {{name: gate, image: '{BUSYBOX}', needs: [above], run: '{GATE}'}}
  - name: long
    from: prepare
    pool: other
    run: if [ $LONGSHORE_ATTEMPT = 1 ]; then {GATE}; fi; cat /file
  - {{name: later, from: prepare, pool: other, needs: [gate], run: cat /file}}
"
    );
    let run = scenario.fleet.submit(&pipeline).await;
    let (_, snapshot) = scenario.prepared(run.id).await;
    run.until_running("long").await;
    run.until_running("gate").await;
    remove_top_layer(scenario.fleet.engine_of("two"), &snapshot);
    // The test does not unblock the step `long`, so only its worker can end the first attempt.
    run.open_gate("gate").await;
    run.settles(RunOutcome::Passed).await;
    assert_eq!([run.log("long").await, run.log("later").await], ["one\n"; 2]);
    assert_eq!(run.step("prepare").await.rebuilds.len(), 0);
    let why = scenario.why_says(run.id, "long", &["lost its layer"]).await;
    scenario.finish(format!("fetched again; {why}")).await
}

pub(super) async fn base_layer() -> String {
    let scenario = Scenario::with_pools(&["default"; 2], &[]).await;
    // The worker with the lowest id is the first to be asked to resolve the image name.
    let (host, _) = scenario.ids.iter().min_by_key(|(_, id)| *id).expect("two hosts");
    let engine = scenario.fleet.engine_of(host).to_owned();
    std::fs::remove_dir_all(top_layer(&engine, BUSYBOX).join("diff")).expect("the Engine named it");
    let pipeline = format!(
        "{{name: base, steps: [{{name: s, image: '{BUSYBOX}', run: sleep 1, matrix: {{n: [1, 2, 3, 4, 5, 6, 7, 8]}}}}]}}"
    );
    let run = scenario.fleet.submit(&pipeline).await;
    let view = run.settles(RunOutcome::Passed).await;
    let retried = view.steps.iter().find(|step| step.attempts.len() > 1).expect("a step met the damaged image");
    let why = scenario.why_says(run.id, retried.step.as_str(), &["a layer is missing"]).await;
    let evidence = scenario.finish(format!("the other host ran every step; {why}")).await;
    // All base images have this layer. The next test imports them again.
    for image in images(&engine, "longshore-test/*") {
        remove_image(&engine, &image);
    }
    evidence
}

pub(super) async fn images_in_use() -> String {
    let scenario = Scenario::with_pools(&["default"; 2], NOTHING_PARKED).await;
    let run = scenario.submit(FanOut::of(24, 1)).await;
    let (holder, snapshot) = scenario.prepared(run).await;
    scenario.fleet.run(run).until("both hosts work", |view| starts_by_worker(view).len() == 2).await;
    remove_image(scenario.fleet.engine_of(holder), &snapshot);
    remove_image(scenario.fleet.engine_of(holder), BUSYBOX);
    let view = scenario.passes(run).await;
    assert!(view.steps.iter().all(|step| step.rebuilds.is_empty()), "rebuilt although a host had a copy");
    let retried = view.steps.iter().find(|step| step.attempts.len() > 1).expect("a child missed the snapshot");
    let why = scenario.why_says(run, retried.step.as_str(), &["files of its parent"]).await;
    scenario.finish(format!("no rebuild; {why}")).await
}

pub(super) async fn blob() -> String {
    let mut fleet = hosts(&["default", "other"], &[]).prepare();
    let proxy = proxy_for(&mut fleet, "two").await;
    let scenario = Scenario::start(fleet, &["one", "two"]).await;
    proxy.plan(Direction::Download, Fault::HoldRequest);
    let run = scenario.submit(MOVE).await;
    proxy.faults_happen().await;
    remove_largest_blob(&scenario);
    proxy.heal();
    nothing_ran_twice(&scenario.passes(run).await);
    let why = scenario.why_says(run, "child[n=1]", &["could not fetch"]).await;
    scenario.finish(format!("pushed again; {why}")).await
}

pub(super) async fn source() -> String {
    let scenario = Scenario::with_pools(&["default"], &[]).await;
    let run = submit_with_source(&scenario).await;
    remove_largest_blob(&scenario);
    source_is_restored(scenario, run).await
}

/// Submits a run in which a step with a source directory cannot start until the test allows it.
pub(super) async fn submit_with_source(scenario: &Scenario) -> RunId {
    files::write_source(&scenario.fleet, "source", "only the client had this\n");
    let pipeline = format!(
        r"
name: source
defaults: {{image: '{BUSYBOX}'}}
steps:
  - name: gate
    run: {GATE}
  - name: read
    needs: [gate]
    sources: [{{path: source, target: /src}}]
    run: cat /src/text
"
    );
    scenario.submit_file(&pipeline, &[]).await
}

pub(super) async fn source_is_restored(mut scenario: Scenario, run: RunId) -> String {
    let run = scenario.fleet.run(run);
    run.open_gate("gate").await;
    nothing_ran_twice(&run.settles(RunOutcome::Passed).await);
    assert_eq!(run.log("read").await, "only the client had this\n");
    // The step notices nothing, so `why` has nothing to say.
    scenario.fleet.coordinator().prints("restoring a source").await;
    scenario.finish("the coordinator restored it and logged a warning; the step ran once".to_owned()).await
}

fn remove_largest_blob(scenario: &Scenario) {
    let (blob, _) = files::blobs(&scenario.fleet).pop().expect("a blob was uploaded");
    std::fs::remove_file(blob).expect("it was listed");
}

fn remove_image(engine: &str, image: &str) {
    assert!(has_image(engine, image), "{image}");
    remove_images(engine, &[image]);
}

/// Deletes an image's top layer directly from disk, so that the Docker Engine still lists the image.
fn remove_top_layer(engine: &str, image: &str) {
    std::fs::remove_dir_all(top_layer(engine, image)).expect("the Engine named it");
}

fn top_layer(engine: &str, image: &str) -> PathBuf {
    let files = engine::top_layer(engine, image);
    let layer = files.parent().filter(|layer| layer.starts_with(services::dir()));
    layer.expect("a layer of this suite's Engine").to_owned()
}
