//! `docker ps`, `docker info` and `docker container prune`.

use longshore_supervisor::calls::{Call, FileAction, Reply};
use serde_json::json;

use crate::docker::{Docker, assert_has, filtered};

#[tokio::test]
async fn containers_are_listed_newest_first_and_selected_by_filters() {
    let docker = Docker::start().await;
    let id = docker.create("new", json!({ "Image": "other", "HostConfig": { "NetworkMode": "none" } })).await;
    docker.run("done", json!({ "Labels": { "a": "1", "b": "1" } })).await.exit(3);
    docker.wait("done").await;
    docker.run("up", json!({ "Labels": { "a": "2" } })).await;
    docker.run("held", json!({})).await;
    docker.ask("POST /containers/held/pause").await.ok();
    let none = docker.ask("GET /networks/none").await.json()["Id"].take();

    for (query, filters, expected) in [
        ("", json!({}), "/held/up"),
        ("limit=0&", json!({}), "/held/up"),
        ("limit=3&", json!({}), "/held/up/done"),
        ("", json!({ "status": { "created": true, "paused": true } }), "/held/new"),
        ("all=1&", json!({ "exited": ["0", "3"] }), "/done"),
        ("all=1&", json!({ "exited": ["0"] }), ""),
        ("all=1&", json!({ "ancestor": ["other:latest"] }), "/new"),
        ("all=1&", json!({ "id": [id[..12]] }), "/new"),
        ("all=1&", json!({ "label": ["a"] }), "/up/done"),
        ("all=1&", json!({ "label": ["a=2"] }), "/up"),
        ("all=1&", json!({ "label": ["a", "b"] }), "/done"),
        ("all=1&", json!({ "name": ["^/up$", "^ne"] }), "/up/new"),
        ("all=1&", json!({ "network": ["none"] }), "/new"),
        ("all=1&", json!({ "network": [none] }), "/new"),
        ("", json!({ "health": ["none"] }), "/held/up"),
        ("", json!({ "health": ["healthy"] }), ""),
    ] {
        let names = docker.list(&format!("/containers/json?{query}"), &filters, "/Names/0").await;
        assert_eq!(names.concat(), expected, "{query} {filters}");
    }

    let all = docker.ask("GET /containers/json?all=1").await.json();
    let expected = json!({
        "Id": id, "Image": "other", "ImageID": docker.inspect("new").await["Image"], "Command": "serve 'all of it'",
        "Labels": { "from": "image" }, "State": "created", "Status": "Created", "Ports": [], "Mounts": [],
        "HostConfig": { "NetworkMode": "none" }, "NetworkSettings": { "Networks": { "none": { "NetworkID": none } } },
    });
    assert_has(&all[3], &expected);
    assert!(all[3]["Created"].as_i64() > Some(0));
    let status = |position: usize| all[position]["Status"].as_str().unwrap().replace("seconds", "second");
    for (position, start, end) in [(0, "Up ", " second (Paused)"), (1, "Up ", " second"), (2, "Exited (3) ", " ago")] {
        assert!(status(position).starts_with(start) && status(position).ends_with(end), "{}", status(position));
    }
    docker.create("extra", json!({})).await;
    let counts =
        json!({ "Containers": 5, "ContainersRunning": 1, "ContainersPaused": 1, "ContainersStopped": 3, "Images": 2 });
    assert_has(&docker.ask("GET /info").await.json(), &counts);
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_prune_removes_the_selected_containers_that_do_not_run() {
    let docker = Docker::start().await;
    let labelled = json!({ "Labels": { "a": "1" } });
    let id = docker.create("pruned", labelled.clone()).await;
    docker.run("up", labelled).await;
    docker.create("other", json!({})).await;
    docker.supervisors.answer_next(|call| matches!(call, Call::File(_, FileAction::Measure)), Reply::Written(42));
    let pruned = docker.ask(&format!("POST /containers/prune?{}", filtered(&json!({ "label": ["a"] })))).await;
    assert_eq!(pruned.json(), json!({ "ContainersDeleted": [id], "SpaceReclaimed": 42 }));
    assert_eq!(docker.list("/containers/json?all=1&", &json!({}), "/Names/0").await, ["/other", "/up"]);
    docker.check_and_stop(0).await;
}
