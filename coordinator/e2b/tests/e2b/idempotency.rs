//! The header `Idempotency-Key`.

use longshore_memory_fleet::{Answer, E2b, Method};
use serde_json::{Value, json};

use crate::support::{DAY_MS, assert_ahead, column, start};

async fn post(api: &E2b, key: &str, path: &str, body: Value) -> Answer {
    Answer::of(api.request(Method::POST, path).header("idempotency-key", key).json(&body)).await
}

#[tokio::test]
async fn a_repeated_request_gets_the_first_response_even_from_the_next_leader() {
    let mut fleet = start().await;
    let api = fleet.e2b();
    let first = post(&api, "k", "/sandboxes", json!({ "timeout": 70, "memoryMB": 64 })).await.ok();
    assert_ahead(fleet.documents("sandbox_answer").await[0].expires_at_ms.unwrap(), DAY_MS);
    fleet.restart_coordinator().await;
    let again = post(&api, "k", "/sandboxes", json!({ "memoryMB": 64, "timeout": 70 })).await;
    assert_eq!((again.status.as_u16(), again.header("content-type")), (201, Some("application/json")));
    assert_eq!(again.json(), first.json());
    assert_eq!(fleet.runs("").await.len(), 1);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn concurrent_requests_with_one_key_create_one_sandbox() {
    let fleet = start().await;
    let api = fleet.e2b();
    let create = |key| post(&api, key, "/sandboxes", json!({}));
    let (first, other, second) = tokio::join!(create("k"), create("another"), create("k"));
    assert_eq!(first.ok().json(), second.json());
    assert_ne!(other.ok().json()["sandboxID"], second.json()["sandboxID"]);
    assert_eq!(fleet.runs("").await.len(), 2);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_key_belongs_to_one_tenants_first_successful_post() {
    let fleet = start().await;
    let api = fleet.e2b();
    let list = async || Answer::of(api.request(Method::GET, "/sandboxes").header("idempotency-key", "k")).await.json();
    assert_eq!(list().await, json!([]));
    post(&api, "k", "/sandboxes", json!({ "unknown": 1 })).await.assert_error(400, "unknown");
    let id = post(&api, "k", "/sandboxes", json!({})).await.ok().json()["sandboxID"].take();
    for (path, body) in [("/sandboxes", json!({ "timeout": 1 })), ("/v2/sandboxes", json!({}))] {
        post(&api, "k", path, body).await.assert_error(409, "was used for another request");
    }
    assert_ne!(post(&fleet.e2b_as("other"), "k", "/sandboxes", json!({})).await.ok().json()["sandboxID"], id);
    assert_eq!(column(&list().await, "sandboxID"), [id]);
    fleet.check_and_stop().await;
}
