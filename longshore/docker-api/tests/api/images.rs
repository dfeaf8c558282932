//! `docker pull`, `docker tag`, `docker images` and `docker rmi`.

use serde_json::json;

use crate::docker::{Docker, assert_has, refusal};

#[tokio::test]
async fn an_image_is_pulled_tagged_listed_and_forgotten() {
    let docker = Docker::start().await;
    let pulled = docker.ask("POST /images/create?fromImage=docker.io/library/app&tag=1.0&platform=linux/amd64").await;
    assert_eq!(pulled.ok().json(), json!({ "status": "Status: The fleet has app:1.0" }));
    assert_eq!(docker.ask("POST /images/app:1.0/tag?repo=own/app").await.status, 201);
    let image = docker.ask("GET /images/own/app/json").await.json();
    let expected = json!({
        "Id": image["Id"], "RepoTags": ["app:1.0", "own/app:latest"], "RepoDigests": [], "Created": 60, "Size": 1234,
        "Labels": { "from": "image" },
    });
    assert_has(&docker.ask("GET /images/json").await.json()[0], &expected);
    docker.create("box", json!({ "Image": "own/app" })).await;
    assert_eq!(docker.inspect("box").await["Image"], image["Id"]);

    for (filters, expected) in [
        (json!({ "reference": ["own/*"] }), "own/app:latest"),
        (json!({ "reference": ["app"], "dangling": ["false"], "label": ["from=image"] }), "app:1.0"),
        (json!({ "reference": ["a.p", "own"] }), ""),
        (json!({ "label": ["from=elsewhere"] }), ""),
        (json!({ "dangling": ["true"] }), ""),
        (json!({ "dangling": ["1"] }), ""),
    ] {
        assert_eq!(docker.list("/images/json?", &filters, "/RepoTags/0").await.concat(), expected, "{filters}");
    }
    assert_eq!(docker.ask("DELETE /images/own/app").await.json(), json!([{ "Untagged": "own/app:latest" }]));

    let digest = format!("sha256:{}", "a".repeat(64));
    docker.ask(&format!("POST /images/create?fromImage=tool&tag={digest}")).await.ok();
    let listed = docker.list("/images/json?", &json!({ "reference": ["tool"] }), "/RepoDigests/0").await;
    assert_eq!(listed, [format!("tool@{digest}")]);
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_missing_image_another_processor_and_an_invalid_tag_are_refused() {
    let docker = Docker::start().await;
    let missing = refusal(&docker.ask("GET /images/missing/json").await);
    assert!(missing.starts_with("404 No such image: missing:latest ("), "{missing}");
    assert_eq!(
        refusal(&docker.ask("POST /images/create?fromImage=app&platform=linux/arm64").await),
        "400 Longshore does not serve `platform` for another processor than the fleet's, which is amd64"
    );
    assert_eq!(
        refusal(&docker.ask("POST /images/app/tag?repo=Own&tag=1").await),
        "400 invalid reference format: Own:1"
    );
    docker.check_and_stop(0).await;
}
