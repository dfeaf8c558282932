//! Secrets from the API to a worker (P29).

use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::{Method, Request, StatusCode};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use longshore_coordinator::Config;
use longshore_documents::accounts::Tokens;
use longshore_documents::secrets::{SecretSource, SecretsKey};
use longshore_protocol::control::Control;
use longshore_protocol::secret::{SECRET_BYTES_MAX, SecretsAnswer};
use longshore_wire::tokens::{Grant, Scope};
use serde_json::Value;

use crate::support::{Fleet, ScriptedWorker, json_answer, worker_key};

fn with_key(config: &mut Config) {
    config.secrets = SecretSource::Stored(SecretsKey::new(&[b'k'; 32]).unwrap());
}

async fn send(fleet: &Fleet, token: &str, method: Method, name: &str, value: &[u8]) -> (StatusCode, Value) {
    let request = Request::builder().method(method).uri(format!("/v1/secrets{name}"));
    let request = request.header("authorization", format!("Bearer {token}"));
    json_answer(&fleet.router, request.body(Body::from(value.to_vec())).unwrap()).await
}

/// The response that a worker gets for a step that needs the secret `TOKEN`.
async fn answer(fleet: &Fleet, worker: &mut ScriptedWorker) -> Result<BTreeMap<String, String>, String> {
    answer_for(fleet, worker, "TOKEN").await
}

async fn answer_for(
    fleet: &Fleet,
    worker: &mut ScriptedWorker,
    secret: &str,
) -> Result<BTreeMap<String, String>, String> {
    fleet.submitted(&format!("name: p\nsteps:\n- {{name: a, image: busybox, run: echo, secrets: [{secret}]}}\n")).await;
    let job = worker.next_job().await;
    worker.started(&job).await;
    let is_answer = |control: &Control| matches!(control, Control::Secrets { claim, .. } if claim.run == job.run);
    let Control::Secrets { answer, .. } = worker.control_matching(is_answer).await.control else { unreachable!() };
    match answer {
        SecretsAnswer::Sealed(sealed) => Ok(worker_key().open(&sealed).unwrap()),
        SecretsAnswer::Missing(reason) => Err(reason),
    }
}

#[tokio::test]
async fn p29_the_owner_gets_the_last_value_sealed_or_learns_why_there_is_none() {
    let mut fleet = Fleet::start_with(with_key).await;
    let mut worker = ScriptedWorker::join(&fleet, "a").await;
    assert!(answer(&fleet, &mut worker).await.unwrap_err().ends_with("`longshore secret set TOKEN`"));
    for value in ["first", "second"] {
        assert_eq!(send(&fleet, "", Method::PUT, "/TOKEN", value.as_bytes()).await.0, StatusCode::NO_CONTENT);
    }
    fleet.stop().await;
    fleet.restart().await;
    assert_eq!(answer(&fleet, &mut worker).await.unwrap()["TOKEN"], "second");

    fleet.stop().await;
    fleet.configure = |config| config.secrets = SecretSource::Stored(SecretsKey::new(&[b'x'; 32]).unwrap());
    fleet.restart().await;
    assert!(answer(&fleet, &mut worker).await.unwrap_err().contains("under another --secrets-key"));
}

/// Whether a token's header names the first published key.
async fn has_published_key(fleet: &Fleet, token: &str) -> bool {
    let header: Value = serde_json::from_slice(&BASE64.decode(token.split('.').next().unwrap()).unwrap()).unwrap();
    header["kid"] == fleet.get("/.well-known/jwks").await.1["keys"][0]["kid"]
}

#[tokio::test]
async fn the_keys_of_id_tokens_outlive_a_restart_but_not_a_rotation_or_their_own_key() {
    const ID: &str = "{name: ID, audience: cloud}";
    let mut fleet = Fleet::start().await;
    let mut worker = ScriptedWorker::join(&fleet, "a").await;
    assert!(answer_for(&fleet, &mut worker, ID).await.unwrap_err().ends_with("without --secrets-key"));
    assert_eq!(fleet.get("/.well-known/jwks").await.1["keys"].to_string(), "[]");

    fleet.stop().await;
    fleet.configure = with_key;
    fleet.restart().await;
    let first = answer_for(&fleet, &mut worker, ID).await.unwrap().remove("ID").unwrap();
    fleet.stop().await;
    fleet.restart().await;
    assert!(has_published_key(&fleet, &first).await);
    assert_eq!(fleet.post("/v1/signing-keys/rotate", &Value::Null).await.0, StatusCode::OK);
    let second = answer_for(&fleet, &mut worker, ID).await.unwrap().remove("ID").unwrap();
    assert!(has_published_key(&fleet, &second).await && !has_published_key(&fleet, &first).await);

    fleet.stop().await;
    fleet.configure = |config| config.secrets = SecretSource::Stored(SecretsKey::new(&[b'x'; 32]).unwrap());
    fleet.restart().await;
    let third = answer_for(&fleet, &mut worker, ID).await.unwrap().remove("ID").unwrap();
    assert!(has_published_key(&fleet, &third).await && !has_published_key(&fleet, &second).await);
}

#[tokio::test]
async fn a_tenant_sees_and_removes_only_its_own_secrets_and_never_a_value() {
    let fleet = Fleet::start_with(|config| {
        with_key(config);
        config.tokens = ["one", "two"]
            .into_iter()
            .fold(Tokens::default(), |all, name| all.with(name, Grant::new(name, [Scope::Secrets])));
    })
    .await;
    send(&fleet, "one", Method::PUT, "/TOKEN", b"hunter2").await;
    let (_, list) = send(&fleet, "one", Method::GET, "", b"").await;
    assert_eq!(list["secrets"][0]["name"], "TOKEN");
    assert!(!list.to_string().contains("hunter2"));
    assert_eq!(send(&fleet, "one", Method::GET, "/TOKEN", b"").await.0, StatusCode::METHOD_NOT_ALLOWED);
    assert_eq!(send(&fleet, "two", Method::GET, "", b"").await.1["secrets"].to_string(), "[]");
    assert_eq!(send(&fleet, "two", Method::DELETE, "/TOKEN", b"").await.0, StatusCode::NOT_FOUND);
    assert_eq!(send(&fleet, "one", Method::DELETE, "/TOKEN", b"").await.0, StatusCode::NO_CONTENT);
    assert_eq!(send(&fleet, "one", Method::GET, "", b"").await.1["secrets"].to_string(), "[]");
}

#[tokio::test]
async fn what_no_step_could_get_is_refused() {
    let fleet = Fleet::start_with(with_key).await;
    let large = vec![b'x'; SECRET_BYTES_MAX + 1];
    for (name, value, code) in [
        ("/1st", &b"x"[..], "bad_request"),
        ("/EMPTY", b"", "bad_request"),
        ("/NUL", b"a\0b", "bad_request"),
        ("/BYTES", b"\xff", "bad_request"),
        ("/LARGE", &large, "too_large"),
    ] {
        assert_eq!(send(&fleet, "", Method::PUT, name, value).await.1["error"]["code"], code, "{name}");
    }
    let without_key = Fleet::start().await;
    assert_eq!(send(&without_key, "", Method::PUT, "/TOKEN", b"x").await.1["error"]["code"], "no_secrets_key");
}
