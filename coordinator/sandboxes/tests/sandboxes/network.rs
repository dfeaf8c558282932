//! What a sandbox may reach, and which of its ports are exposed.

use longshore_memory_fleet::{Answer, Method};
use longshore_supervisor::calls::{Call, Cause, FileAction};
use serde_json::{Value, json};

use crate::support::{calls, failed, record, set_policy, start};

#[tokio::test]
async fn a_sandbox_without_a_network_gets_one_later_and_then_keeps_its_proxy() {
    let fleet = start().await;
    let none = json!({ "allow_internet_access": false });
    let sandbox = fleet.e2b().create(&none).await;
    let only_one_host = json!({ "denyOut": ["0.0.0.0/0"], "allowOut": ["a.test"] });
    for (network, egress, revision, proxies) in [
        (&none, Value::Null, 1, 0),
        (&json!({}), json!("internet"), 2, 1),
        (&only_one_host, json!({ "allow": ["a.test"] }), 3, 1),
        (&none, json!({ "allow": [] }), 4, 1),
    ] {
        calls(&fleet);
        sandbox.set_network(network).await.ok();
        assert_eq!(record(&fleet, &sandbox).await["reach"], json!({ "egress": egress, "revision": revision }));
        assert_eq!(fleet.engine(0).calls("connections"), proxies);
        assert_eq!(calls(&fleet), [Call::Usage], "a call carries the new rules to the worker");
    }

    // A new container needs no proxy for an empty list.
    sandbox.post("pause", &json!({ "memory": false })).await.ok();
    sandbox.set_network(&json!({})).await.assert_error(404, "it is paused");
    sandbox.post("connect", &json!({})).await.ok();
    assert_eq!(record(&fleet, &sandbox).await["reach"]["egress"], Value::Null);
    assert_eq!(fleet.engine(0).calls("connections"), 1);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn the_policy_also_applies_to_a_network_that_is_set_later() {
    let fleet = start().await;
    set_policy(&fleet, "{networks: [allow]}").await;
    let api = fleet.e2b();
    api.post("/sandboxes", &json!({})).await.assert_error(403, "network");
    let sandbox = api.create(&json!({ "allow_internet_access": false })).await;
    sandbox.set_network(&json!({})).await.assert_error(403, "network");
    sandbox.set_network(&json!({ "denyOut": ["0.0.0.0/0"], "allowOut": ["a.test"] })).await.ok();
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_compose_file_without_a_network_overrules_the_request() {
    let fleet = start().await;
    let services = json!({ "main": { "image": "i", "network_mode": "none" } });
    let sandbox = fleet.e2b().create(&json!({ "longshore": { "services": services } })).await;
    assert_eq!(sandbox.created["allowInternetAccess"], false);
    sandbox.set_network(&json!({})).await.assert_error(400, "gives no service a network");
    sandbox.set_network(&json!({ "allow_internet_access": false })).await.ok();
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_port_is_exposed_only_if_all_of_its_servers_listen_on_all_addresses() {
    let fleet = start().await;
    let sandbox = fleet.e2b().create(&json!({ "network": { "exposeLocalhostPorts": false } })).await;
    let get = async |port: u16| Answer::of(sandbox.request(Method::GET, "/").header("e2b-sandbox-port", port)).await;
    let line = |address: &str, port: u16, state: &str| format!("0: {address}:{port:04X} 00000000:0000 {state}\n");
    let (anywhere, loopback) = ("00000000", "0100007F");
    // The padding puts the sockets into a later piece of the file.
    let table = ["\n".repeat(70_000), line(anywhere, 80, "0A"), line(loopback, 81, "0A"), line(anywhere, 82, "01")];
    sandbox.write("/proc/net/tcp", table.concat()).await.ok();
    get(80).await.ok();
    for hidden in [81, 82, 83] {
        get(hidden).await.assert_error(502, "is not open on all addresses");
    }
    sandbox.write("/proc/net/tcp6", line("00000000000000000000000001000000", 80, "0A")).await.ok();
    get(80).await.assert_error(502, "is not open on all addresses");
    fleet.engine(0).reply_next(|call| matches!(call, Call::File(_, FileAction::Read)), failed(Cause::Denied));
    get(80).await.assert_error(403, "scripted");
    fleet.check_and_stop().await;
}
