//! Building templates.

use longshore_memory_fleet::{Answer, Fleet, Method, until};
use serde_json::{Value, json};

use crate::support::{
    HOUR_MS, assert_ahead, lose_snapshots, plain, record, running, set_policy, start, starts, until_open_runs, upload,
    upload_path,
};

fn step(kind: &str, args: &[&str]) -> Value {
    json!({ "type": kind, "args": args })
}

/// Lets the step that expands a recipe's variables, or probes its image, report these values.
fn report(fleet: &Fleet, values: &'static str) {
    fleet.engine(0).rewrite_commands(move |argv| {
        let reports = argv.last()?.contains("LONGSHORE_OUTPUT");
        reports.then(|| format!("printf '{values}' >> $LONGSHORE_OUTPUT"))
    });
}

async fn template(fleet: &Fleet, name: &str) -> Value {
    let mut all = fleet.documents("template").await.into_iter().map(|document| document.value);
    all.find(|template| template["name"]["name"] == name).unwrap()
}

#[tokio::test]
async fn a_build_waits_for_its_recipe_runs_once_and_belongs_to_its_tenant() {
    let fleet = start().await;
    let api = fleet.e2b();
    let build = api.announce(&json!({ "name": "t", "memoryMB": 64, "cpuCount": 2 })).await;
    let status = format!("{build}/status");
    assert_eq!(api.get(&status).await.json()["status"], "waiting");
    assert_ahead(fleet.documents("template_build").await[0].expires_at_ms.unwrap(), 24 * HOUR_MS);
    fleet.e2b_as("other").get(&status).await.assert_error(404, "not found");

    let steps = [step("ENV", &["A", "a"]), step("WORKDIR", &["/w"]), step("RUN", &["await go; seq 3; pwd > /tmp/f"])];
    let plan = json!({ "steps": steps });
    api.post(&format!("/v2{build}"), &plan).await.ok();
    api.post(&format!("/v2{build}"), &plan).await.assert_error(400, "was started before");
    assert_eq!(api.get(&status).await.json()["status"], "building");
    fleet.engine(0).raise("go");
    assert_eq!(api.built(&build).await["status"], "ready");

    let later = api.get(&format!("{status}?logsOffset=1")).await.json();
    let lines: Vec<_> =
        later["logEntries"].as_array().unwrap().iter().map(|it| it["message"].as_str().unwrap().trim()).collect();
    assert_eq!((&later["status"], lines), (&json!("ready"), vec!["2", "3"]));
    let sandbox = api.create(&json!({ "templateID": "t" })).await;
    assert_eq!(sandbox.run("cat /tmp/f; echo $A; pwd").await, "/w\na\n/w\n");
    assert_eq!((&sandbox.created["memoryMB"], &sandbox.created["cpuCount"]), (&json!(64), &json!(2)));
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_failed_build_names_its_instruction_and_stores_no_template() {
    let fleet = start().await;
    let api = fleet.e2b();
    let failed = api.build("t", &json!({ "steps": [step("RUN", &["true"]), step("RUN", &["exit 7"])] })).await;
    assert_eq!(failed["reason"]["step"], "2");
    assert!(failed["reason"]["message"].as_str().unwrap().starts_with("step 2 of the build: exit code 7"), "{failed}");
    assert_eq!(api.build("t", &json!({ "fromImage": "missing" })).await["reason"]["step"], "base");
    assert!(fleet.documents("template").await.is_empty());
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_build_continues_a_built_template_but_no_snapshot() {
    let fleet = start().await;
    let api = fleet.e2b();
    api.build("first", &running("echo one > /tmp/f")).await;
    api.build("second", &json!({ "fromTemplate": "first", "steps": [step("RUN", &["echo two >> /tmp/f"])] })).await;
    assert_eq!(api.create(&json!({ "templateID": "second" })).await.run("cat /tmp/f").await, "one\ntwo\n");

    plain(&fleet).await.post("snapshots", &json!({ "name": "s" })).await.ok();
    let start = format!("/v2{}", api.announce(&json!({ "name": "third" })).await);
    api.post(&start, &json!({ "fromTemplate": "s" })).await.assert_error(400, "is a snapshot");
    api.post(&start, &json!({ "fromTemplate": "unknown" })).await.assert_error(404, "'unknown' not found");
    api.post(&start, &json!({ "steps": [step("ENV", &["1A", "a"])] })).await.assert_error(400, "not a valid variable");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn an_upload_url_works_once_and_its_files_belong_to_one_tenant_and_name() {
    let fleet = start().await;
    let api = fleet.e2b();
    let path = upload_path(&fleet, &api, "once").await;
    assert_ahead(fleet.documents("build_upload").await[0].expires_at_ms.unwrap(), HOUR_MS);
    let put = async |path: &str| Answer::of(fleet.anonymous(Method::PUT, path).body(vec![0; 1024])).await.status;
    assert_eq!(put("/e2b/uploads/unknown").await, 404);
    assert_eq!([put(&path).await, put(&path).await], [200, 404]);
    assert_ahead(fleet.documents("build_files").await[0].expires_at_ms.unwrap(), 24 * HOUR_MS);

    upload(&fleet, &api, "hash", &[("f", "uploaded")]).await;
    for (api, name, is_present) in
        [(&api, "hash", true), (&api, "else", false), (&fleet.e2b_as("other"), "hash", false)]
    {
        assert_eq!(api.get(&format!("/templates/t/files/{name}")).await.json()["present"], is_present);
    }
    api.build("t", &json!({ "steps": [{ "type": "COPY", "args": ["f", "/f"], "filesHash": "hash" }] })).await;
    // The fake does not run the script that moves the files out of their staging directory.
    assert_eq!(api.create(&json!({ "templateID": "t" })).await.run("cat /tmp/.longshore-copy/f").await, "uploaded");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn variables_are_expanded_in_a_run_before_the_build() {
    let fleet = start().await;
    let api = fleet.e2b();
    let plan = json!({ "steps": [step("ENV", &["P", "$PATH:/x"]), step("RUN", &["true"])] });
    let refused = api.build("t", &plan).await;
    assert_eq!(refused["reason"], json!({ "step": "base", "message": "cannot expand `$PATH:/x`", "logEntries": [] }));
    let again = format!("/v2/templates/t/builds/{}", refused["buildID"].as_str().unwrap());
    api.post(&again, &plan).await.assert_error(400, "was started before");

    report(&fleet, r"a0_0=/bin:/x\n");
    let plan = json!({ "fromImage": "not-cached", "steps": plan["steps"] });
    assert_eq!(api.build("t", &plan).await["status"], "ready");
    assert_eq!(api.create(&json!({ "templateID": "t" })).await.run("echo $P").await, "/bin:/x\n");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_template_that_adds_nothing_is_its_images_digest_and_each_sandbox_creates_the_user() {
    let fleet = start().await;
    let api = fleet.e2b();
    api.build("bare", &json!({ "fromImage": "registry/i", "steps": [step("ENV", &["A", "a"])] })).await;
    let sandbox = api.create(&json!({ "templateID": "bare" })).await;
    let [setup] = &starts(&fleet)[..] else { panic!("one script") };
    assert!(setup.argv[3].contains("add_user 'user'"));
    assert_eq!((setup.user.as_deref(), setup.workdir.as_deref()), (Some("0"), Some("/")));
    let record = record(&fleet, &sandbox).await;
    assert!(record["container"]["image"].as_str().unwrap().contains("@sha256:"), "{record}");
    assert_eq!([&record["container"]["files"], &record["is_starting"]], [&Value::Null; 2]);
    assert_eq!(sandbox.run("echo $A").await, "a\n");

    fleet.engine(0).rewrite_commands(|argv| argv.last()?.contains("add_user").then(|| "echo no; false".to_owned()));
    api.post("/sandboxes", &json!({ "templateID": "bare" })).await.assert_error(400, "the account `user`: no");
    until_open_runs(&fleet, 1).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_template_that_adds_nothing_still_gets_a_snapshot_where_a_digest_would_not_do() {
    let fleet = start().await;
    let has_snapshot = async |name: &str, image: &str, steps: Value| {
        assert_eq!(fleet.e2b().build(name, &json!({ "fromImage": image, "steps": steps })).await["status"], "ready");
        template(&fleet, name).await["container"]["files"].is_object()
    };
    assert!(has_snapshot("no-digest", "local", json!([])).await);
    report(&fleet, r"slow_to_open=1\n");
    assert!(has_snapshot("slow", "registry/slow", json!([])).await);
    assert!(!has_snapshot("as-root", "registry/slow", json!([step("USER", &["root"])])).await);
    set_policy(&fleet, "{images: ['registry/tagged:1']}").await;
    assert!(has_snapshot("forbidden", "registry/tagged:1", json!([step("USER", &["root"])])).await);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn each_container_runs_its_templates_start_command_until_it_is_ready() {
    let fleet = start().await;
    let api = fleet.e2b();
    // The check passes at its second try.
    let ready = "test -f /tmp/tried && exit 0; echo > /tmp/tried; false";
    api.build("t", &json!({ "startCmd": "echo started >> /tmp/starts", "readyCmd": ready })).await;
    let sandbox = api.create(&json!({ "templateID": "t" })).await;
    let [start, first, second] = &starts(&fleet)[..] else { panic!("a start and two checks") };
    assert_eq!(start.argv, ["/bin/bash", "-l", "-c", "echo started >> /tmp/starts"]);
    assert!(start.timeout_ms.is_none() && first.timeout_ms > second.timeout_ms && first.timeout_ms <= Some(50_000));

    sandbox.post("pause", &json!({ "memory": false })).await.ok();
    sandbox.post("connect", &json!({})).await.ok();
    assert_eq!(sandbox.run("cat /tmp/starts").await, "started\nstarted\n");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn the_next_leader_ends_a_sandbox_that_was_not_ready_and_finishes_a_build_that_nobody_polls() {
    let mut fleet = start().await;
    let api = fleet.e2b();
    api.build("slow", &json!({ "startCmd": "true", "readyCmd": "await never" })).await;
    let request = tokio::spawn(api.request(Method::POST, "/sandboxes").json(&json!({ "templateID": "slow" })).send());
    until("the sandbox is recorded", async || fleet.documents("sandbox").await.len() == 1).await;
    let build = api.announce(&json!({ "name": "unpolled" })).await;
    api.post(&format!("/v2{build}"), &running("await go")).await.ok();

    request.abort();
    fleet.restart_coordinator().await;
    until_open_runs(&fleet, 0).await;
    assert!(fleet.documents("sandbox").await.is_empty());
    fleet.engine(0).raise("go");
    until("the template is stored", async || api.get("/templates/aliases/unpolled").await.status == 200).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_build_at_its_tenants_limit_waits_between_its_two_runs() {
    let mut fleet = start().await;
    let api = fleet.e2b();
    fleet.engine(0).rewrite_commands(|_| Some("await go".to_owned()));
    let build = api.announce(&json!({ "name": "t" })).await;
    api.post(&format!("/v2{build}"), &json!({})).await.ok();
    let first_run = fleet.runs("").await[0].run;
    let sandbox = plain(&fleet).await;
    fleet.reconfigure(|config, _| config.limits.add("runs=1").unwrap());
    fleet.restart_coordinator().await;
    fleet.engine(0).raise("go");
    fleet.settled(first_run).await;
    for _ in 0..2 {
        assert_eq!(api.get(&format!("{build}/status")).await.json()["status"], "building");
    }
    assert_eq!(fleet.runs("").await.len(), 2);
    sandbox.kill().await.ok();
    assert_eq!(api.built(&build).await["status"], "ready");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_template_whose_files_are_lost_is_rebuilt_for_all_of_its_tags_or_else_deleted() {
    let fleet = start().await;
    let api = fleet.e2b();
    let tags = async || {
        let all = api.get("/templates/t/tags").await.json();
        ["a", "b", "c"]
            .map(|tag| all.as_array().unwrap().iter().find(|it| it["tag"] == tag).map(|it| it["buildID"].clone()))
    };
    let lost = api.build("t:a", &running("echo built > /tmp/f")).await["buildID"].take();
    api.post("/templates/tags", &json!({ "target": "t:a", "tags": ["b"] })).await.ok();
    let unrelated = api.build("t:c", &running("true")).await["buildID"].take();
    lose_snapshots(&fleet).await;

    let sandbox = api.create(&json!({ "templateID": "t:a" })).await;
    assert_eq!(sandbox.run("cat /tmp/f").await, "built\n");
    let [a, b, c] = tags().await;
    assert!(a != Some(lost) && a == b && c == Some(unrelated), "{a:?} {b:?} {c:?}");

    sandbox.kill().await.ok();
    lose_snapshots(&fleet).await;
    fleet.engine(0).rewrite_commands(|_| Some("false".to_owned()));
    api.post("/sandboxes", &json!({ "templateID": "t:a" })).await.assert_error(404, "its files were lost");
    assert_eq!(tags().await, [None, b, c]);
    fleet.check_and_stop().await;
}
