//! `docker events`.

use axum::body::Body;
use futures_util::{StreamExt as _, TryStreamExt as _};
use longshore_memory_fleet::within;
use serde_json::{Value, json};
use tokio::io::AsyncBufReadExt as _;
use tokio_util::io::StreamReader;

use crate::docker::{Docker, assert_has, filtered, refusal};

/// Subscribes. The returned future reads the events up to the removal of the container `last`.
async fn follow(docker: &Docker, filters: Value) -> impl Future<Output = Vec<Value>> + use<> {
    let response = docker.open(&format!("GET /events?{}", filtered(&filters)), &[], ()).await;
    let pieces = Body::new(response.into_body()).into_data_stream().map_err(std::io::Error::other).boxed();
    let mut lines = StreamReader::new(pieces).lines();
    within("the last event arrives", async move {
        let mut events = Vec::new();
        loop {
            let event: Value = serde_json::from_str(&lines.next_line().await.unwrap().unwrap()).unwrap();
            if event["Action"] == "destroy" && event["Actor"]["Attributes"]["name"] == "last" {
                return events;
            }
            events.push(event);
        }
    })
}

fn outline(events: &[Value]) -> String {
    let outline =
        |event: &Value| format!("{} {}", event["Actor"]["Attributes"]["name"], event["Action"]).replace('"', "");
    events.iter().map(outline).collect::<Vec<_>>().join(", ")
}

#[tokio::test]
async fn each_follower_gets_the_events_that_fit_its_filters() {
    let docker = Docker::start().await;
    let check = json!({ "Test": ["CMD", "probe"], "Interval": 50_000_000 });
    let id = docker.create("box", json!({ "Healthcheck": check, "Labels": { "a": "1" } })).await;
    let all = follow(&docker, json!({ "type": ["container"] })).await;
    let by_name = follow(&docker, json!({ "container": ["la"] })).await;
    let by_id = follow(&docker, json!({ "container": [id[..12], "last"], "event": ["die", "destroy"] })).await;
    let by_kind = follow(&docker, json!({ "event": ["health_status", "destroy"] })).await;
    let by_label = follow(&docker, json!({ "label": ["a=2", "from"] })).await;

    let program = docker.launch("box").await;
    for _ in 0..2 {
        docker.started("probe").await.exit(0);
    }
    docker.started("probe").await;
    docker.ask("POST /containers/box/pause").await.ok();
    docker.ask("POST /containers/box/unpause").await.ok();
    program.exit(3);
    docker.wait("box").await;
    docker.ask("DELETE /containers/box").await.ok();
    docker.create("last", json!({ "Labels": { "a": "2" } })).await;
    docker.ask("DELETE /containers/last").await.ok();

    let all = all.await;
    let expected = "box start, box health_status: healthy, box pause, box unpause, box die, box destroy, last create";
    assert_eq!(outline(&all), expected);
    let attributes = json!({ "a": "1", "from": "image", "name": "box", "image": "app", "exitCode": "3" });
    assert_has(&all[4], &json!({ "id": id, "status": "die", "from": "app", "Actor": { "Attributes": attributes } }));
    assert_eq!(all[4]["timeNano"].as_i64().unwrap() / 1_000_000_000, all[4]["time"]);
    assert_eq!(all[0]["Actor"]["Attributes"].get("exitCode"), None);
    assert_eq!(outline(&by_name.await), "last create");
    assert_eq!(outline(&by_id.await), "box die, box destroy");
    assert_eq!(outline(&by_kind.await), "box health_status: healthy, box destroy");
    assert_eq!(outline(&by_label.await), "last create");

    for (filter, value) in [("type", "image"), ("event", "oom")] {
        let answer = docker.ask(&format!("GET /events?{}", filtered(&json!({ filter: [value] })))).await;
        assert_eq!(refusal(&answer), format!("400 Longshore does not serve `{filter}={value}` as a filter of events"));
    }
    docker.check_and_stop(0).await;
}
