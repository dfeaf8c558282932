//! Lists of sandboxes, with their filters and pages.

use longshore_memory_fleet::{E2b, Sandbox, until};
use longshore_protocol::process::wall_ms;
use serde_json::{Value, json};

use crate::support::{column, millis, start};

async fn listed(api: &E2b, path: &str) -> Vec<Value> {
    column(&api.get(path).await.ok().json(), "sandboxID")
}

fn ids(sandboxes: &[&Sandbox]) -> Vec<Value> {
    sandboxes.iter().map(|sandbox| json!(sandbox.id)).collect()
}

#[tokio::test]
async fn a_list_has_the_tenants_live_sandboxes_that_pass_every_filter() {
    let fleet = start().await;
    let api = fleet.e2b();
    let old = api.create(&json!({ "metadata": { "a b": "c/d", "k": "v" } })).await;
    until("the clock has advanced", async || wall_ms() > millis(&old.created["startedAt"])).await;
    let paused = api.create(&json!({ "templateID": "own", "metadata": { "k": "v" } })).await;
    paused.post("pause", &json!({})).await.ok();
    api.create(&json!({})).await.kill().await.ok();
    fleet.e2b_as("other").create(&json!({})).await;

    let started_after = format!("startedAfter={}", paused.created["startedAt"].as_str().unwrap());
    for (query, expected) in [
        ("", &[&paused, &old][..]),
        ("order=asc", &[&old, &paused]),
        ("state=paused", &[&paused]),
        ("state=running", &[&old]),
        ("template=own", &[&paused]),
        (&started_after, &[&paused]),
        ("metadata=k%3Dv", &[&paused, &old]),
        ("metadata=k%3Dw", &[]),
        ("metadata=k%3Dv%26a%2Bb%3Dc%252Fd", &[&old]),
        ("metadata=a%252520b%3Dc%25252Fd", &[&old]),
    ] {
        assert_eq!(listed(&api, &format!("/v2/sandboxes?{query}")).await, ids(expected), "{query}");
    }
    assert_eq!(listed(&api, "/sandboxes?state=paused").await, ids(&[&old]));
    assert_eq!(column(&api.get("/sandboxes").await.json(), "envdAccessToken"), [Value::Null]);
    api.get("/sandboxes?limit=many").await.assert_error(400, "limit");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn each_page_but_the_last_names_the_next() {
    let fleet = start().await;
    let api = fleet.e2b();
    let [a, b, c] = [api.create(&json!({})).await, api.create(&json!({})).await, api.create(&json!({})).await];
    for (order, first, last) in [("asc", [&a, &b], &c), ("desc", [&c, &b], &a)] {
        let path = format!("/v2/sandboxes?order={order}&limit=2");
        let page = api.get(&path).await;
        assert_eq!(column(&page.json(), "sandboxID"), ids(&first));
        let page = api.get(&format!("{path}&nextToken={}", page.header("x-next-token").unwrap())).await;
        assert_eq!((column(&page.json(), "sandboxID"), page.header("x-next-token")), (ids(&[last]), None));
    }
    assert_eq!(listed(&api, "/v2/sandboxes?limit=0").await, ids(&[&c]));
    fleet.check_and_stop().await;
}
