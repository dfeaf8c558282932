//! `docker network`.

use serde_json::json;

use crate::docker::{Docker, assert_has, id, refusal};

#[tokio::test]
async fn networks_are_created_described_listed_and_removed() {
    let docker = Docker::start().await;
    let wanted =
        json!({ "Name": "own", "Internal": true, "Attachable": true, "Labels": { "a": "1" }, "Driver": "bridge" });
    let own = id(&docker.post("/networks/create", wanted.clone()).await.ok());
    assert_eq!(own.len(), 64);
    assert_has(&docker.ask(&format!("GET /networks/{}?scope=local", &own[..12])).await.json(), &wanted);
    docker.post("/networks/create", json!({ "Name": "plain", "Driver": "" })).await.ok();
    assert_has(&docker.ask("GET /networks/plain").await.json(), &json!({ "Internal": false, "Attachable": false }));
    for (filters, expected) in [
        (json!({ "driver": ["null", "host"] }), "host none"),
        (json!({ "id": [own[..12]] }), "own"),
        (json!({ "label": ["a=1"] }), "own"),
        (json!({ "name": ["^o", "dge"] }), "bridge own"),
        (json!({ "type": ["custom"] }), "own plain"),
        (json!({ "type": ["builtin"] }), "bridge host none"),
    ] {
        assert_eq!(docker.list("/networks?", &filters, "/Name").await.join(" "), expected);
    }
    assert_eq!(docker.ask("DELETE /networks/own").await.status, 204);
    assert_eq!(refusal(&docker.ask("GET /networks/own").await), "404 network own not found");
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_network_or_a_membership_that_cannot_be_served_is_refused() {
    let docker = Docker::start().await;
    docker.post("/networks/create", json!({ "Name": "own" })).await.ok();
    for (wanted, message) in [
        (json!({ "Name": "own" }), "409 network with name own already exists"),
        (json!({ "Name": "host" }), "403 host is a pre-defined network and cannot be created"),
        (json!({ "Name": "default" }), "403 default is a pre-defined network and cannot be created"),
        (json!({ "Name": " " }), "400 a network needs a name"),
        (
            json!({ "Name": "a", "Driver": "overlay" }),
            r#"400 Longshore does not serve `Driver` with the value "overlay""#,
        ),
        (json!({ "Name": "a", "IPAM": { "Config": [{}] } }), "400 Longshore does not serve `IPAM`"),
        (json!({ "Name": "a", "EnableIPv6": true }), "400 Longshore does not serve `EnableIPv6`"),
    ] {
        assert_eq!(refusal(&docker.post("/networks/create", wanted).await), message);
    }
    assert_eq!(
        refusal(&docker.ask("DELETE /networks/none").await),
        "403 none is a pre-defined network and cannot be removed"
    );
    assert_eq!(refusal(&docker.ask("GET /networks/own?scope=swarm").await), "400 Longshore does not serve `scope`");

    for (settings, words) in [
        (json!({ "HostConfig": { "NetworkMode": "host" } }), "--ignore-host-network"),
        (json!({ "HostConfig": { "NetworkMode": "container:db" } }), "containers reach each other with"),
        (json!({ "HostConfig": { "NetworkMode": "unknown" } }), "404 network unknown not found"),
        (
            json!({ "NetworkingConfig": { "EndpointsConfig": { "bridge": { "Aliases": ["db"] } } } }),
            "`Aliases` outside",
        ),
    ] {
        let refused = refusal(&docker.post("/containers/create", settings).await);
        assert!(refused.contains(words), "{refused}");
    }
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn one_container_at_a_time_runs_in_a_network_of_the_client() {
    let docker = Docker::start().await;
    let own = id(&docker.post("/networks/create", json!({ "Name": "own" })).await);
    let member = json!({ "HostConfig": { "NetworkMode": "own" } });
    let mut with_alias = member.clone();
    with_alias["NetworkingConfig"] = json!({ "EndpointsConfig": { "own": { "Aliases": ["db"] } } });
    let first = docker.create("first", with_alias).await;
    let program = docker.launch("first").await;
    docker.create("second", member).await;
    docker.run("outside", json!({})).await;

    let endpoint = json!({ "NetworkID": own, "IPAddress": "", "Gateway": "", "Aliases": ["db"], "DriverOpts": null });
    assert_eq!(docker.inspect("first").await["NetworkSettings"]["Networks"], json!({ "own": endpoint }));
    assert_has(
        &docker.inspect("outside").await["NetworkSettings"]["Networks"],
        &json!({ "bridge": { "Aliases": null } }),
    );
    let members = docker.ask("GET /networks/own").await.json()["Containers"].take();
    assert_eq!(members, json!({ first: { "Name": "first", "IPv4Address": "" } }));
    let refused = refusal(&docker.ask("POST /containers/second/start").await);
    assert!(refused.starts_with("400 Longshore does not serve a second running container in the network `own`"));
    assert_eq!(refusal(&docker.ask("DELETE /networks/own").await), "403 network own has active endpoints");

    program.exit(0);
    docker.wait("first").await;
    docker.launch("second").await.exit(0);
    docker.wait("second").await;
    docker.ask("DELETE /networks/own").await.ok();
    assert_eq!(refusal(&docker.ask("POST /containers/first/start").await), "404 network own not found");
    docker.check_and_stop(0).await;
}
