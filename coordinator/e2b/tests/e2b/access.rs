//! Keys, tokens and host names: who gets where.

use longshore_memory_fleet::{ADMIN_TOKEN, Answer, Method, Scope};
use serde_json::json;

use crate::support::{builder, start, start_with_sandbox};

#[tokio::test]
async fn the_api_needs_a_token_with_the_scope_sandbox_as_a_key_or_as_a_bearer() {
    let fleet = builder().workers(0).token("reader", "other", &[Scope::Read]).start().await;
    let other_in_hex = "e2b_6f74686572";
    for key in ["other", other_in_hex] {
        let listed = fleet.e2b_as(key).get("/sandboxes").await.ok();
        assert_eq!(listed.header("x-content-type-options"), Some("nosniff"));
    }
    fleet.get("/e2b/sandboxes").await.ok();
    fleet.e2b_as("reader").get("/sandboxes").await.assert_error(403, "sandbox");
    fleet.e2b_as("unknown").get("/sandboxes").await.assert_error(401, "the API key is unknown");
    Answer::of(fleet.anonymous(Method::GET, "/e2b/sandboxes")).await.assert_error(401, "the API key is unknown");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn another_tenant_finds_no_sandbox_on_any_route() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let other = fleet.e2b_as("other");
    let path = format!("/sandboxes/{}", sandbox.id);
    for action in ["timeout", "pause", "connect", "fork", "snapshots", "calls"] {
        other.post(&format!("{path}/{action}"), &json!({})).await.assert_error(404, "was not found");
    }
    for rest in ["", "/metrics", "/program"] {
        other.get(&format!("{path}{rest}")).await.assert_error(404, "was not found");
    }
    other.delete(&path).await.assert_error(404, "was not found");
    sandbox.show().await.ok();
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_request_into_a_sandbox_needs_that_sandboxs_token() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let neighbour = fleet.e2b().create(&json!({})).await;
    let health = || sandbox.addressed(Method::GET, "/health");
    let passed = Answer::of(health().header("x-access-token", &sandbox.token)).await;
    assert_eq!((passed.status.as_u16(), passed.header("x-content-type-options")), (204, Some("nosniff")));
    Answer::of(health().header("x-access-token", &neighbour.token)).await.assert_error(401, "not this sandbox's");
    Answer::of(health()).await.assert_error(401, "lacks E2b-Sandbox-Id or X-Access-Token");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn only_a_workers_or_an_admins_token_opens_a_link() {
    let builder = builder().workers(0).token("worker", "w", &[Scope::Worker]);
    let fleet = builder.token("tenant", "t", &[Scope::Worker, Scope::Submit]).start().await;
    for (token, protocol, status) in [
        ("worker", "longshore-link", 101),
        ("worker", "websocket", 426),
        (ADMIN_TOKEN, "websocket", 426),
        ("tenant", "longshore-link", 403),
        ("other", "longshore-link", 403),
    ] {
        let request = fleet.anonymous(Method::POST, "/v1/workers/w9/link").bearer_auth(token);
        let response = request.header("connection", "upgrade").header("upgrade", protocol).send().await.unwrap();
        assert_eq!(response.status(), status, "{token} {protocol}");
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn without_a_domain_only_a_local_client_is_told_one_that_resolves() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let missing = "coordinator-needs-sandbox-domain.invalid";
    for (host, domain) in [
        ("localhost", "sandbox.localhost"),
        ("127.0.0.1:7", "sandbox.localhost:7"),
        ("[::1]:7", "sandbox.localhost:7"),
        ("192.0.2.1", missing),
        ("api.sandbox.localhost", missing),
    ] {
        let request = fleet.e2b().request(Method::GET, &format!("/sandboxes/{}", sandbox.id));
        assert_eq!(Answer::of(request.header("host", host)).await.ok().json()["domain"], domain, "{host}");
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn with_a_domain_the_api_and_each_sandbox_have_their_own_host_names() {
    let fleet = builder().sandboxes_with(|config| config.domain = Some("box.test".to_owned())).start().await;
    let created = Answer::of(fleet.request(Method::POST, "/sandboxes").header("host", "api.box.test")).await;
    let sandbox = fleet.e2b().sandbox(created.ok().json());
    assert_eq!(sandbox.created["domain"], "box.test");
    let health = fleet.anonymous(Method::GET, "/health").header("host", format!("49983-{}.box.test", sandbox.id));
    assert_eq!(Answer::of(health.header("x-access-token", &sandbox.token)).await.status, 204);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_request_to_the_api_has_at_most_a_mebibyte() {
    let fleet = start().await;
    let padded = |bytes: usize| format!("{}{{\"name\":\"t\"}}", " ".repeat(bytes - 12));
    let announce =
        async |bytes| Answer::of(fleet.e2b().request(Method::POST, "/v3/templates").body(padded(bytes))).await;
    assert_eq!([announce(1 << 20).await.status, announce((1 << 20) + 1).await.status], [202, 413]);
    fleet.check_and_stop().await;
}
