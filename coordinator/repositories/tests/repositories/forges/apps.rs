//! How a GitHub App gets and renews its token.

use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use longshore_coordinator_repositories::forges::ForgeError;
use longshore_fake_forge::{INSTALLATION_TOKEN, Reply};
use longshore_protocol::process::wall_ms;
use longshore_protocol::secret::SecretValue;
use longshore_wire::repositories::{Access, Repository};
use serde_json::{Value, json};

use super::{ABOUT, Client, connect, github_app};
use crate::skip_time;

const ISSUE: &str = "POST /app/installations/1/access_tokens";

#[tokio::test]
async fn an_app_signs_a_short_lived_request_for_a_token_of_one_repository() {
    let client = Client::github_app().await;
    let before = wall_ms() / 1000;
    client.forge().about().await.unwrap();
    let request = &client.host.requests(ISSUE)[0];
    assert_eq!(request.json(), json!({ "repository_ids": [1] }));
    let claims = request.header("authorization").unwrap().split('.').nth(1).unwrap();
    let claims: Value = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims).unwrap()).unwrap();
    let issued_at = claims["iat"].as_u64().unwrap();
    assert!((before..=wall_ms() / 1000).contains(&(issued_at + 60)), "{claims}");
    assert_eq!(claims, json!({ "iss": "42", "iat": issued_at, "exp": issued_at + 540 }));
    assert_eq!(client.host.requests(ABOUT)[0].headers["authorization"], format!("Bearer {INSTALLATION_TOKEN}"));
}

#[tokio::test]
async fn a_token_is_reused_until_it_is_old_or_refused() {
    let client = Client::github_app().await;
    let tokens_after_a_request = async || {
        client.connection.remote().await.unwrap();
        client.host.requests(ISSUE).len()
    };
    assert_eq!(tokens_after_a_request().await, 1);
    skip_time(Duration::from_mins(40)).await;
    assert_eq!(tokens_after_a_request().await, 1);
    skip_time(Duration::from_mins(5)).await;
    assert_eq!(tokens_after_a_request().await, 2);
    client.host.answer("GET /repos/acme/app/actions/jobs/1", Reply::status(401));
    assert!(client.forge().job(1).await.is_err());
    assert_eq!(tokens_after_a_request().await, 3);
    client.app.state().is_deleted = true;
    assert!(client.forge().about().await.is_err());
    assert_eq!(tokens_after_a_request().await, 4);
}

#[tokio::test]
async fn an_installation_is_found_by_the_name_and_then_by_the_id() {
    let client = Client::github_app().await;
    let unidentified = connect(&Repository { identity: None, ..client.stored.clone() }, github_app()).unwrap();
    unidentified.remote().await.unwrap();
    assert_eq!(client.host.requests(ISSUE)[0].json(), json!({ "repositories": ["app"] }));
    client.host.answer("GET /repos/acme/app/installation", Reply::status(404));
    client.host.answer("GET /repositories/1/installation", Reply::status(404));
    assert_fails!(client.connection.remote().await, ForgeError::Denied(_), "the App is not installed there");
    client.host.remove_route("GET /repositories/1/installation");
    client.connection.remote().await.unwrap();
}

#[tokio::test]
async fn an_app_needs_an_rsa_key() {
    let access = Access::App { id: "42".to_owned(), key: SecretValue("a token".to_owned()) };
    assert!(connect(&Client::github().await.stored, access).err().unwrap().contains("not a private RSA key"));
}
