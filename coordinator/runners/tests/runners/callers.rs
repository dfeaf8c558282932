//! Gitea's jobs that call a reusable workflow, and so have no labels of their own.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use longshore_fake_forge::{Dialect, Reply};
use serde_json::json;

use crate::world::World;

const CALLERS: &str = "jobs:
  plain: {runs-on: tall}
  near: {uses: ./called.yaml}
  near-and-far: {uses: acme/shared/outer.yaml@v1}
  matrix:
    uses: ./any.yaml
    strategy: {matrix: {size: [small, tall]}}
    with: {size: '${{ matrix.size }}'}
  remote: {uses: 'x://acme/shared/outer.yaml@v1'}
";

async fn start() -> World {
    let world = World::start(Dialect::Gitea).await;
    for (route, text) in [
        ("acme/app/contents/.gitea/workflows/ci.yaml?ref=abc", CALLERS),
        ("acme/app/contents/.github/workflows/ci.yaml?ref=abc", "jobs: {}"),
        ("acme/app/contents/called.yaml?ref=abc", "jobs: {a: {runs-on: gpu}, b: {runs-on: [tall, linux]}}"),
        ("acme/app/contents/any.yaml?ref=abc", "jobs: {a: {runs-on: '${{ inputs.size }}'}}"),
        ("acme/shared/contents/outer.yaml?ref=v1", "jobs: {a: {uses: acme/shared/inner.yaml@v2}}"),
        ("acme/shared/contents/inner.yaml?ref=v2", "jobs: {a: {runs-on: [tall, x64]}}"),
    ] {
        let content = json!({ "content": BASE64_STANDARD.encode(text) });
        world.forge.answer(&format!("GET /repos/{route}"), Reply::json(content));
    }
    world
}

#[tokio::test]
async fn a_caller_gets_the_labels_of_the_first_called_job_that_the_policy_serves() {
    let world = start().await;
    for (name, labels) in [
        ("near", json!(["linux", "tall"])),
        ("near-and-far", json!(["tall", "x64"])),
        ("matrix (tall)", json!(["tall"])),
        ("remote", json!(["small"])),
        ("plain", json!(["small"])),
    ] {
        let runner = world.run(json!({ "name": name, "labels": [] }), "failure").await;
        assert_eq!(runner.record["profile"]["runs_on"], labels, "{name}");
    }
    world.check_and_stop().await;
}

#[tokio::test]
async fn no_runner_starts_that_could_take_the_caller_of_another_label() {
    let world = start().await;
    let waiting = "a reusable workflow for another label must start first";
    let first = world.actions.queue(&json!({ "name": "near", "labels": [] }));
    world.actions.queue(&json!({ "name": "remote", "labels": [] }));
    world.actions.queue(&json!({ "name": "near (again)", "labels": [] }));
    world.queue(json!({ "name": "ordinary", "labels": ["tall"] })).await;
    let runner = world.runner().await;
    assert_eq!(runner.record["profile"]["runs_on"], json!(["linux", "tall"]));
    world.reason("near", "a runner is connecting").await;
    for name in ["remote", "near (again)", "ordinary"] {
        assert_eq!(world.reason(name, "").await, waiting);
    }
    assert_eq!(world.forge.requests("GET /repos/acme/app/contents/called.yaml").len(), 2);

    world.actions.assign(first, runner.id);
    world.hint().await;
    assert_eq!(world.runner().await.record["profile"]["runs_on"], json!(["small"]));
    world.check_and_stop().await;
}
