//! Requests to a server in a sandbox. The fake's server responds with the head of the request.

use longshore_memory_fleet::{Answer, Method, RequestBuilder, Sandbox};
use longshore_supervisor::calls::{Call, Cause, Reply};
use serde_json::json;

use crate::support::{fail, last_call, reply, start, start_with_sandbox};

const PORT_TOKEN: &str = "e2b-traffic-access-token";

fn to_port(sandbox: &Sandbox, port: u16) -> RequestBuilder {
    sandbox.addressed(Method::GET, "/page?q=1").header("e2b-sandbox-port", port)
}

#[tokio::test]
async fn a_port_needs_one_of_two_tokens_unless_it_is_public_and_the_interpreters_never_is() {
    let (fleet, private) = start_with_sandbox().await;
    let public = fleet.e2b().create(&json!({ "network": { "allowPublicTraffic": true } })).await;
    let port_token = private.created["trafficAccessToken"].as_str().unwrap();
    for (request, status) in [
        (to_port(&private, 80), 403),
        (to_port(&private, 80).header(PORT_TOKEN, &private.token), 403),
        (to_port(&private, 80).header(PORT_TOKEN, port_token), 200),
        (to_port(&private, 80).header("x-access-token", &private.token), 200),
        (private.addressed(Method::GET, "/health").header("x-access-token", port_token), 401),
        (to_port(&public, 80), 200),
        (to_port(&public, 49999), 403),
    ] {
        let described = format!("{request:?}");
        assert_eq!(Answer::of(request).await.status, status, "{described}");
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn the_server_gets_the_request_with_its_masked_host_and_without_credentials() {
    let fleet = start().await;
    let sandbox = fleet.e2b().create(&json!({ "network": { "maskRequestHost": "localhost:${PORT}" } })).await;
    let request = || to_port(&sandbox, 8080).header("x-access-token", &sandbox.token);
    let with_secrets = request().header(PORT_TOKEN, "secret").header("x-api-key", "secret");
    let head = Answer::of(with_secrets.header("cookie", "longshore_session=secret")).await.ok().text();
    assert!(head.starts_with("GET /page?q=1 HTTP/1.1\r\n") && head.contains("\r\nHost: localhost:8080\r\n"), "{head}");
    assert!(!head.contains("secret") && !head.contains(&sandbox.token), "{head}");
    assert_eq!(last_call(&fleet), Call::Port(8080));

    let response = request().header("cookie", "own=1").send().await.unwrap();
    assert_eq!(response.version(), axum::http::Version::HTTP_11);
    assert!(response.text().await.unwrap().contains("Cookie: own=1"));
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_sandboxs_pages_are_confined_unless_they_have_their_own_host_name() {
    let fleet = start().await;
    let sandbox = fleet.e2b().create(&json!({ "network": { "allowPublicTraffic": true } })).await;
    let by_host = fleet.anonymous(Method::GET, "/").header("host", format!("80-{}.sandbox.localhost", sandbox.id));
    for (request, is_confined) in [(by_host, false), (to_port(&sandbox, 80), true)] {
        assert_eq!(Answer::of(request).await.ok().header("content-security-policy").is_some(), is_confined);
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_server_that_is_absent_silent_or_hidden_is_a_bad_gateway() {
    let fleet = start().await;
    let network = |exposes| json!({ "network": { "allowPublicTraffic": true, "exposeLocalhostPorts": exposes } });
    let sandbox = fleet.e2b().create(&network(true)).await;
    fail(&fleet, Cause::Refused);
    Answer::of(to_port(&sandbox, 80)).await.assert_error(502, "scripted");
    reply(&fleet, [Reply::Done]);
    Answer::of(to_port(&sandbox, 80)).await.assert_error(502, "the server at port 80 of the sandbox");
    sandbox.kill().await.ok();
    Answer::of(to_port(&sandbox, 80)).await.assert_error(502, "(killed)");

    let hiding = fleet.e2b().create(&network(false)).await;
    Answer::of(to_port(&hiding, 80)).await.assert_error(502, "localhost is not exposed");
    fleet.check_and_stop().await;
}
