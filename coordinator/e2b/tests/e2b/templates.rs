//! The routes for templates, their builds and tags, and snapshots.

use longshore_memory_fleet::{Answer, Fleet, Method, until};
use longshore_protocol::process::wall_ms;
use serde_json::{Value, json};

use crate::support::{builder, column, gzip, millis, start, start_with_sandbox};

fn step(kind: &str, args: &[&str]) -> Value {
    json!({ "type": kind, "args": args })
}

/// Starts a build, and returns its id and what the coordinator has stored about it. The fleet must have no worker, so
/// that the build stays open.
async fn started(fleet: &Fleet, plan: Value) -> (Value, Value) {
    let build = fleet.e2b().announce(&json!({ "name": "t" })).await;
    assert_eq!(fleet.e2b().post(&format!("/v2{build}"), &plan).await.status, 202);
    let id = json!(build.rsplit('/').next());
    let run = fleet.runs("").await[0].run;
    let mut stored = fleet.documents("template_build").await.into_iter().find(|it| it.value["run"] == id).unwrap();
    fleet.post(&format!("/v1/runs/{run}/cancel"), &json!({})).await.ok();
    (id, stored.value["open"].take())
}

/// Uploads files for `COPY` under the name `hash`.
async fn upload(fleet: &Fleet, body: Vec<u8>) {
    let url = fleet.e2b().get("/templates/t/files/hash").await.json()["url"].take();
    let path = url.as_str().unwrap().strip_prefix(&fleet.url("")).unwrap();
    assert_eq!(Answer::of(fleet.anonymous(Method::PUT, path).body(body)).await.status, 200);
}

#[tokio::test]
async fn an_announced_build_gets_the_tag_in_its_name_and_those_of_its_list() {
    let fleet = builder().workers(0).start().await;
    let announce = async |named: Value| fleet.e2b().post("/v3/templates", &named).await;
    for (named, tags) in [
        (json!({ "alias": "t" }), json!(["default"])),
        (json!({ "name": "t", "tags": ["a", "b"] }), json!(["a", "b"])),
        (json!({ "name": "t:c", "tags": ["a"] }), json!(["c", "a"])),
        (json!({ "name": "t:a", "tags": ["b", "a"] }), json!(["b", "a"])),
    ] {
        let answer = announce(named).await;
        let build = &answer.json()["buildID"];
        let expected = json!({
            "templateID": "t", "buildID": build, "public": false, "names": ["t"], "aliases": ["t"], "tags": tags,
        });
        assert_eq!((answer.status.as_u16(), answer.json()), (202, expected));
    }
    let with_tags = |count: u32| json!({ "name": "t", "tags": (0..count).map(|it| it.to_string()).collect::<Value>() });
    announce(with_tags(100)).await.ok();
    announce(with_tags(101)).await.assert_error(400, "at most 100 tags");
    announce(json!({ "name": "a/b" })).await.assert_error(400, "a template is NAME or NAME:TAG");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn each_step_of_a_plan_becomes_an_instruction() {
    let fleet = builder().workers(0).start().await;
    upload(&fleet, vec![0; 1024]).await;
    let copy = |kind, args| json!({ "type": kind, "args": args, "filesHash": "hash" });
    let steps = [
        step("run", &["make", ""]),
        step("RUN", &["make", "app"]),
        step("ENV", &["A", "a", "B", "b"]),
        step("ARG", &["C", "c"]),
        step("WORKDIR", &["/w"]),
        step("USER", &["app"]),
        copy("COPY", json!(["a", "/b", "app", "0755"])),
        copy("ADD", json!(["a", "/b"])),
    ];
    let (_, build) = started(&fleet, json!({ "steps": steps })).await;
    let actions = column(&build["recipe"]["instructions"], "action");
    let files = &actions[6]["copy"]["files"];
    let expected = json!([
        { "run": { "script": "make", "user": null } },
        { "run": { "script": "make", "user": "app" } },
        { "env": [["A", "a"], ["B", "b"]] },
        { "env": [["C", "c"]] },
        { "workdir": "/w" },
        { "user": "app" },
        { "copy": { "files": files, "from": "a", "to": "/b", "owner": "app", "mode": "0755" } },
        { "copy": { "files": files, "from": "a", "to": "/b", "owner": null, "mode": null } },
    ]);
    assert_eq!(json!(actions), expected);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_plan_chooses_its_image_its_forced_steps_and_its_start_command() {
    let fleet = builder().workers(0).start().await;
    for (plan, image) in [
        (json!({}), "base-image"),
        (json!({ "fromImage": "e2bdev/base" }), "base-image"),
        (json!({ "fromImage": "own" }), "own"),
        (json!({ "fromImage": "own", "fromTemplate": "base" }), "base-image"),
    ] {
        assert_eq!(started(&fleet, plan).await.1["recipe"]["image"], image);
    }
    let steps = json!([step("RUN", &["a"]), { "type": "RUN", "args": ["b"], "force": true }]);
    for force in [false, true] {
        let (id, build) = started(&fleet, json!({ "steps": steps, "force": force })).await;
        assert_eq!(column(&build["recipe"]["instructions"], "nonce"), [json!(force.then_some(&id)), id.clone()]);
    }
    for (start, ready, service) in [
        ("serve", "sleep 1; check", json!({ "start": "serve", "ready": "sleep 1; check" })),
        ("serve", "sleep 1.5", json!({ "start": "serve", "ready": null })),
        ("", "check", Value::Null),
    ] {
        assert_eq!(started(&fleet, json!({ "startCmd": start, "readyCmd": ready })).await.1["service"], service);
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_plan_that_cannot_be_followed_is_refused() {
    let fleet = builder().workers(0).start().await;
    let api = fleet.e2b();
    let build = api.announce(&json!({ "name": "t" })).await;
    for (plan, words) in [
        (json!({ "fromImageRegistry": { "type": "aws" } }), "does not serve `fromImageRegistry`"),
        (json!({ "steps": [step("EXPOSE", &["80"])] }), "does not support the build step EXPOSE"),
        (json!({ "steps": [step("RUN", &[""])] }), "a step RUN lacks an argument"),
        (json!({ "steps": [step("COPY", &["a", "b"])] }), "were not uploaded"),
    ] {
        api.post(&format!("/v2{build}"), &plan).await.assert_error(400, words);
    }
    api.get("/templates/t/builds/no-id/status").await.assert_error(400, "no-id");
    assert_eq!(api.get(&format!("{build}/status")).await.json()["status"], "waiting");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn an_upload_url_is_the_clients_own_way_to_the_api_and_takes_a_tar_with_or_without_gzip() {
    let fleet = builder().workers(0).start().await;
    let request = fleet.e2b().request(Method::GET, "/templates/t/files/hash").header("host", "ci.test");
    let answer = Answer::of(request.header("x-forwarded-proto", "https").header("x-forwarded-prefix", "/outer")).await;
    assert_eq!((answer.status.as_u16(), &answer.json()["present"]), (201, &json!(false)));
    assert!(answer.json()["url"].as_str().unwrap().starts_with("https://ci.test/outer/e2b/uploads/"), "{answer:?}");

    let mut stored = Vec::new();
    for body in [vec![0; 1024], gzip(&[0; 1024])] {
        upload(&fleet, body).await;
        stored.push(fleet.documents("build_files").await.remove(0).value);
    }
    assert_eq!(stored[0], stored[1]);
    assert_eq!(fleet.e2b().get("/templates/t/files/hash").await.json()["present"], true);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_builds_status_has_its_log_and_its_template_has_the_announced_size() {
    let fleet = start().await;
    let api = fleet.e2b();
    let build = api.announce(&json!({ "name": "t", "memoryMB": 64, "cpuCount": 2 })).await;
    api.post(&format!("/v2{build}"), &json!({ "steps": [step("RUN", &["await go; echo built"])] })).await.ok();
    assert_eq!(api.get(&format!("{build}/status")).await.json()["status"], "building");
    fleet.engine(0).raise("go");
    let ready = api.built(&build).await;
    let line = &ready["logEntries"][0];
    assert_eq!(
        json!([ready["status"], ready["templateID"], line["step"], line["level"]]),
        json!(["ready", "t", "1", "info"])
    );
    assert_eq!(line["message"].as_str().unwrap().trim(), "built");
    let sandbox = api.create(&json!({ "templateID": "t" })).await;
    assert_eq!((&sandbox.created["memoryMB"], &sandbox.created["cpuCount"]), (&json!(64), &json!(2)));

    let failed = api.build("t", &json!({ "steps": [step("RUN", &["false"])] })).await;
    assert_eq!((&failed["status"], &failed["reason"]["step"]), (&json!("error"), &json!("1")));
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn tags_are_added_listed_and_deleted() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let api = fleet.e2b();
    let tags = async || {
        let mut tags = column(&api.get("/templates/t/tags").await.ok().json(), "tag");
        tags.sort_by_key(ToString::to_string);
        tags
    };
    sandbox.post("snapshots", &json!({ "name": "t:a" })).await.ok();
    let added = api.post("/templates/tags", &json!({ "target": "t:a", "tags": ["b", "c", "d"] })).await;
    assert_eq!((added.status.as_u16(), &added.json()["tags"]), (201, &json!(["b", "c", "d"])));
    assert_eq!(api.get("/templates/aliases/t:b").await.json(), json!({ "templateID": "t", "public": false }));

    let untag = async |body| Answer::of(api.request(Method::DELETE, "/templates/tags").json(&body)).await.status;
    assert_eq!(untag(json!({ "name": "t", "tags": ["b"] })).await, 204);
    assert_eq!(untag(json!({ "name": "t" })).await, 404);
    assert_eq!(api.delete("/templates/t:c").await.status, 204);
    assert_eq!(tags().await, ["a", "d"]);

    assert_eq!(api.delete("/templates/t").await.status, 204);
    let retag = api.post("/templates/tags", &json!({ "target": "t", "tags": ["b"] })).await;
    for answer in [
        retag,
        api.get("/templates/t/tags").await,
        api.get("/templates/aliases/t").await,
        api.delete("/templates/t").await,
    ] {
        answer.assert_error(404, "template 't' not found");
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn snapshots_are_listed_newest_first_by_their_sandbox_or_name() {
    let (fleet, first) = start_with_sandbox().await;
    let api = fleet.e2b();
    let second = api.create(&json!({})).await;
    first.post("snapshots", &json!({ "memory": true })).await.assert_error(400, "keeps files but not `memory`");
    let old = first.post("snapshots", &json!({ "name": "z:v1", "memory": false })).await;
    assert_eq!((old.status.as_u16(), old.json()), (201, json!({ "snapshotID": "z:v1", "names": ["z:v1"] })));
    let taken_at_ms = millis(&api.get("/templates/z/tags").await.json()[0]["createdAt"]);
    until("the clock has advanced", async || wall_ms() > taken_at_ms).await;
    let new = second.post("snapshots", &json!({ "name": "" })).await.ok().json()["snapshotID"].take();
    let new = new.as_str().unwrap();
    api.build("built", &json!({ "steps": [step("RUN", &["true"])] })).await;

    let by_sandbox = format!("sandboxID={}", second.id);
    for (query, expected) in [
        ("", &[new, "z:v1"][..]),
        (&by_sandbox, &[new]),
        ("name=z", &["z:v1"]),
        ("name=z:v1", &["z:v1"]),
        ("name=z:v2", &[]),
    ] {
        assert_eq!(column(&api.get(&format!("/snapshots?{query}")).await.json(), "snapshotID"), expected, "{query}");
    }
    fleet.check_and_stop().await;
}
