//! What a template's name means.

use serde_json::json;

use crate::support::{pinned, plain, record, run_of, running, start, start_with_cleanup};

#[tokio::test]
async fn a_name_is_a_stored_template_before_it_is_the_default_or_an_image() {
    let fleet = start().await;
    let api = fleet.e2b();
    let image_of = async |name: &str| {
        record(&fleet, &api.create(&json!({ "templateID": name })).await).await["container"]["image"].take()
    };
    assert_eq!(image_of("base:default").await, "base-image");
    assert_eq!(image_of("base:other").await, "base:other");
    assert_eq!(image_of("library/debian:12").await, "library/debian:12");
    let unknown = api.post("/sandboxes", &json!({ "templateID": "snapshot-0123" })).await;
    assert_eq!(unknown.json()["message"], "template 'snapshot-0123' not found");

    let original = api.create(&json!({ "templateID": "own" })).await;
    original.post("snapshots", &json!({ "name": "base" })).await.ok();
    assert_eq!(image_of("base").await, "own");
    api.post("/sandboxes", &json!({ "templateID": "base:other" })).await.assert_error(404, "'base:other' not found");
    let of_other = fleet.e2b_as("other").create(&json!({})).await;
    assert_eq!(record(&fleet, &of_other).await["container"]["image"], "base-image");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_name_exists_if_it_has_any_tag_and_a_tag_only_if_it_is_stored() {
    let fleet = start().await;
    plain(&fleet).await.post("snapshots", &json!({ "name": "s:v1" })).await.ok();
    for (name, status) in [("s", 200), ("s:v1", 200), ("s:v2", 404), ("base", 200), ("debian", 404)] {
        assert_eq!(fleet.e2b().get(&format!("/templates/aliases/{name}")).await.status, status, "{name}");
    }
    assert_eq!(fleet.e2b_as("other").get("/templates/aliases/s").await.status, 404);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_steps_files_are_a_template_for_a_caller_who_may_debug() {
    let fleet = start().await;
    let steps =
        "[{name: kept, image: i, run: echo step > /tmp/f, snapshot: always}, {name: plain, image: i, run: 'true'}]";
    let run = fleet.submit(&format!("name: p\nsteps: {steps}")).await;
    fleet.settled(run).await;
    let from = |step: &str| json!({ "templateID": format!("run:{run}/{step}") });
    assert_eq!(fleet.e2b().create(&from("kept")).await.run("cat /tmp/f").await, "step\n");
    fleet.e2b().post("/sandboxes", &from("plain")).await.assert_error(404, "give it `snapshot: always`");
    fleet.e2b_as("other").post("/sandboxes", &from("kept")).await.assert_error(403, "debug");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_build_stays_pinned_and_can_be_named_as_long_as_a_tag_refers_to_it() {
    let fleet = start_with_cleanup().await;
    let api = fleet.e2b();
    let first = api.build("t", &running("echo first > /tmp/f")).await["buildID"].take();
    api.post("/templates/tags", &json!({ "target": "t", "tags": ["old"] })).await.ok();
    let second = api.build("t", &running("echo second > /tmp/f")).await["buildID"].take();
    let by_id = format!("t:{}", first.as_str().unwrap());
    for (name, content) in [("t", "second\n"), ("t:old", "first\n"), (&by_id, "first\n")] {
        assert_eq!(api.create(&json!({ "templateID": name })).await.run("cat /tmp/f").await, content);
    }
    assert_eq!(pinned(&fleet).await.len(), 2);

    api.delete("/templates/t:old").await.ok();
    assert_eq!(pinned(&fleet).await, [second]);
    api.post("/sandboxes", &json!({ "templateID": by_id })).await.assert_error(404, "not found");
    api.delete("/templates/t:old").await.assert_error(404, "not found");
    api.delete("/templates/t").await.ok();
    assert!(pinned(&fleet).await.is_empty());
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_request_for_a_sandbox_can_be_saved_as_a_template() {
    let fleet = start_with_cleanup().await;
    let api = fleet.e2b();
    let extras = json!({ "save_as": "saved", "services": { "db": { "image": "db" } } });
    let first = api.create(&json!({ "memoryMB": 64, "longshore": extras })).await;
    let run = run_of(&fleet, &first).await;
    assert_eq!(pinned(&fleet).await, [json!(run)]);
    let tags = api.get("/templates/saved/tags").await.json();
    assert_eq!((&tags[0]["buildID"], &tags[0]["createdAt"]), (&json!(run), &first.created["startedAt"]));

    let second = api.create(&json!({ "templateID": "saved" })).await;
    assert_eq!((&second.created["memoryMB"], &second.created["services"]), (&json!(64), &json!(["main", "db"])));
    let changed = json!({ "templateID": "saved", "longshore": { "entrypoint": true } });
    api.post("/sandboxes", &changed).await.assert_error(400, "cannot be changed");
    let saved_again = json!({ "templateID": "saved", "longshore": { "save_as": "again" } });
    api.post("/sandboxes", &saved_again).await.assert_error(400, "can be saved");
    let build = api.announce(&json!({ "name": "t" })).await;
    api.post(&format!("/v2{build}"), &json!({ "fromTemplate": "saved" })).await.assert_error(400, "no instructions");
    fleet.check_and_stop().await;
}
