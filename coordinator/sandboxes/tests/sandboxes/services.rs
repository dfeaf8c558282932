//! Sandboxes with several containers, and the start of their programs.

use longshore_memory_fleet::{Answer, Fleet, frames, output_of};
use longshore_supervisor::calls::{Call, Cause, Restart, Size};
use serde_json::{Value, json};

use crate::support::{
    assert_ahead, calls, failed, is_start, record, set_policy, start, starts, until_open_runs, upload,
};

fn with_services(services: &Value) -> Value {
    json!({ "longshore": { "services": services } })
}

async fn try_services(fleet: &Fleet, services: Value) -> Answer {
    fleet.e2b().post("/sandboxes", &with_services(&services)).await
}

fn running(script: &str) -> Value {
    json!({ "image": "i", "command": ["sh", "-c", script] })
}

/// A service that runs for ever, with a quick health check to which `more` adds settings.
fn checked(check: &str, more: &Value) -> Value {
    let mut service = running("await never");
    service["healthcheck"] = json!({ "test": ["CMD-SHELL", check], "interval": "50ms", "timeout": "7s" });
    service["healthcheck"].as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    service
}

fn after(mut service: Value, other: &str, condition: &str) -> Value {
    service["depends_on"] = json!({ other: { "condition": condition } });
    service
}

/// A check that fails twice and then passes.
const THIRD_TRY: &str = "test -f /tmp/2 && exit 0; test -f /tmp/1 && echo > /tmp/2; echo > /tmp/1; echo not yet; false";

#[tokio::test]
async fn each_service_is_a_container_with_its_own_files_settings_and_memory() {
    let fleet = start().await;
    let api = fleet.e2b();
    let db = json!({ "image": "db", "environment": { "WHO": "db" }, "cpus": 1.5, "mem_limit": "64m" });
    let mut wanted = with_services(&json!({ "db": db }));
    wanted["envVars"] = json!({ "WHO": "main" });
    let sandbox = api.create(&wanted).await;
    let processors =
        |call: &Call| if let Call::Live { settings, .. } = call { Some(settings.processors) } else { None };
    assert_eq!(calls(&fleet).iter().filter_map(processors).take(2).collect::<Vec<_>>(), [None, Some(2)]);

    sandbox.service("db").run("echo $WHO > /tmp/f").await;
    sandbox.service("main").run("echo $WHO > /tmp/f").await;
    assert_eq!(
        [sandbox.read("/tmp/f").await.text(), sandbox.service("db").read("/tmp/f").await.text()],
        ["main\n", "db\n"]
    );
    sandbox.service("cache").read("/tmp/f").await.assert_error(404, "has no service `cache`");
    for (target, limit) in [(sandbox.clone(), "512MiB"), (sandbox.service("db"), "64MiB")] {
        let all = frames(target.starting("oom")).await;
        assert!(output_of(&all, "stderr").contains(limit), "{all:?}");
    }

    calls(&fleet);
    sandbox.post("pause", &json!({})).await.ok();
    assert_eq!(calls(&fleet), [Call::Pause, Call::Pause]);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_sandbox_with_services_has_no_snapshot() {
    let fleet = start().await;
    let mut wanted = with_services(&json!({ "db": { "image": "db" } }));
    let sandbox = fleet.e2b().create(&wanted).await;
    for (action, body) in [("snapshots", json!({})), ("fork", json!({})), ("pause", json!({ "memory": false }))] {
        sandbox.post(action, &body).await.assert_error(400, "a snapshot would lack the files");
    }
    sandbox.run("true").await;
    wanted["autoPause"] = true.into();
    wanted["autoPauseMemory"] = false.into();
    fleet.e2b().post("/sandboxes", &wanted).await.assert_error(400, "a snapshot would lack the files");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn programs_start_in_the_order_of_their_conditions_and_the_sandboxs_time_begins_afterwards() {
    let fleet = start().await;
    let mut app = after(running("await app"), "migrate", "service_completed_successfully");
    app["tty"] = true.into();
    app["stdin_open"] = true.into();
    app["restart"] = "always".into();
    // The check of a program that only has to complete is not run.
    let mut migrate = after(checked("false", &json!({})), "db", "service_healthy");
    migrate["command"] = json!(["sh", "-c", "echo migrated"]);
    let services = json!({ "app": app, "migrate": migrate, "db": checked(THIRD_TRY, &json!({ "retries": 3 })) });
    let sandbox = fleet.e2b().create(&with_services(&services)).await;

    let all = calls(&fleet);
    let started: Vec<_> =
        all.iter().filter_map(|call| if let Call::Start(it) = call { Some(it) } else { None }).collect();
    let scripts: Vec<_> = started.iter().map(|start| start.argv[2].as_str()).collect();
    assert_eq!(scripts, ["await never", THIRD_TRY, THIRD_TRY, THIRD_TRY, "echo migrated", "await app"]);
    assert_eq!((started[1].timeout_ms, &started[1].tag), (Some(7000), &None));
    let app = started[5];
    assert_eq!((app.tag.as_deref(), app.input, app.restart), (Some("entrypoint"), true, Some(Restart::Always)));
    assert_eq!((app.terminal, started[0].terminal), (Some(Size { rows: 24, columns: 80 }), None));

    let longest =
        all.iter().filter_map(|call| if let Call::Live { for_ms, .. } = call { Some(*for_ms) } else { None }).max();
    assert!((1_835_000..=1_845_000).contains(&longest.unwrap()), "{longest:?}");
    let record = record(&fleet, &sandbox).await;
    assert_ahead(record["until_ms"].as_u64().unwrap(), 300_000);
    assert_eq!(record["is_starting"], Value::Null);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_service_that_does_not_become_ready_fails_the_request_with_its_reason() {
    let fleet = start().await;
    let exiting = |script: &str| {
        let mut service = checked("false", &json!({ "retries": 100 }));
        service["command"] = json!(["sh", "-c", script]);
        service
    };
    let waiting = |condition| after(running("await never"), "db", condition);
    let mut without_program = checked("true", &json!({}));
    without_program["command"] = json!([]);
    for (services, reason) in [
        (
            json!({ "db": checked(THIRD_TRY, &json!({ "retries": 2 })) }),
            "is unhealthy: its check exited with 1: not yet",
        ),
        (json!({ "db": exiting("echo bye") }), "exited with 0 before the sandbox was ready: bye"),
        (json!({ "db": exiting("oom") }), "ran out of memory before"),
        (
            json!({ "db": running("echo no >&2; exit 3"), "app": waiting("service_completed_successfully") }),
            "exited with 3 before the sandbox was ready: no",
        ),
        (json!({ "db": running("await never"), "app": waiting("service_healthy") }), "has no health check"),
        (json!({ "db": without_program, "app": waiting("service_healthy") }), "has no health check"),
        (json!({ "db": { "image": "i", "command": ["unknown"] } }), "cannot start: "),
        (json!({ "db": checked("", &json!({ "test": ["CMD", "unknown"], "retries": 1 })) }), "is unhealthy: "),
    ] {
        try_services(&fleet, services).await.assert_error(400, &format!("the service `db` {reason}"));
    }
    fleet.engine(0).reply_next(is_start, failed(Cause::Other));
    try_services(&fleet, json!({ "db": running("true") })).await.assert_error(500, "scripted");

    let long = try_services(&fleet, json!({ "db": exiting("seq 1000") })).await.json()["message"].take();
    assert!(long.as_str().unwrap().ends_with("999\n1000") && (2000..2100).contains(&long.as_str().unwrap().len()));
    until_open_runs(&fleet, 0).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn failures_in_the_start_period_do_not_count() {
    let fleet = start().await;
    let lenient = json!({ "retries": 1, "interval": "1h", "start_period": "1h", "start_interval": "50ms" });
    try_services(&fleet, json!({ "db": checked(THIRD_TRY, &lenient) })).await.ok();
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn the_images_own_program_runs_only_on_request() {
    let fleet = start().await;
    let api = fleet.e2b();
    fleet.engine(0).add_image("server:1", &[("/etc/CMD", r#"["await", "never"]"#)], &[]);
    api.create(&json!({ "templateID": "server:1", "longshore": { "services": { "db": { "image": "db" } } } })).await;
    assert_eq!(starts(&fleet), []);
    api.create(&json!({ "templateID": "server:1", "longshore": { "entrypoint": true } })).await;
    assert_eq!(starts(&fleet)[0].argv, ["await", "never"]);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_project_brings_a_dockerfile_or_a_compose_file_with_its_variables_and_mounts() {
    let fleet = start().await;
    let api = fleet.e2b();
    let compose = "services: {app: {build: ., environment: {A: $A, B: $B}, volumes: ['./data:/data']}}";
    let dockerfile = "FROM i\nARG WORD\nRUN echo $WORD > /tmp/f\n";
    let files = [("Dockerfile", dockerfile), ("compose.yaml", compose), (".env", "A=file\nB=file\n"), ("data/f", "")];
    upload(&fleet, &api, "p", &files).await;

    let extras = json!({ "project": "p", "dockerfile": "Dockerfile", "variables": { "WORD": "built" } });
    let built = api.create(&json!({ "longshore": extras })).await;
    assert_eq!(
        (built.run("cat /tmp/f").await.as_str(), &built.created["templateID"]),
        ("built\n", &json!("Dockerfile"))
    );
    built.post("pause", &json!({ "memory": false })).await.ok();
    built.post("connect", &json!({})).await.ok();
    assert_eq!(built.run("cat /tmp/f").await, "built\n");

    let extras = json!({ "project": "p", "compose": "compose.yaml", "main": "app", "variables": { "B": "given" } });
    let composed = json!({ "longshore": extras });
    assert_eq!(api.create(&composed).await.run("echo $A $B").await, "file given\n");
    assert_eq!(fleet.engine(0).calls("fill_volume"), 1);

    let main = json!({ "main": { "image": "i", "environment": { "A": "${A:-default}" } } });
    let listed = api.create(&json!({ "longshore": { "project": "p", "services": main } })).await;
    assert_eq!(listed.run("echo $A").await, "default\n", "only a compose file has a `.env`");

    set_policy(&fleet, "{networks: [internet]}").await;
    api.post("/sandboxes", &composed).await.assert_error(403, "build");
    fleet.check_and_stop().await;
}
