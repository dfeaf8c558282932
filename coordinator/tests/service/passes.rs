//! With `--strict-workers`, a worker can download only the blobs of its own attempts (P33).

use axum::body::Body;
use axum::http::{Method, Request, StatusCode};
use longshore_documents::accounts::Tokens;
use longshore_protocol::DEFAULT_TENANT;
use longshore_protocol::pass::{PASS_HEADER, PassAnswer};
use longshore_protocol::{BlobHash, RunId};
use longshore_wire::tokens::{Grant, Scope};
use serde_json::json;
use tower::ServiceExt as _;

use crate::support::{Fleet, ScriptedWorker, json_answer, pipeline, worker_key};

fn request(method: Method, path: &str, pass: &str, body: String) -> Request<Body> {
    let request = Request::builder().method(method).uri(path).header("authorization", "Bearer admin");
    request.header(PASS_HEADER, pass).header("content-type", "application/json").body(body.into()).unwrap()
}

#[tokio::test]
async fn p33_a_pass_gives_the_source_of_a_claimed_job_and_no_other_blob() {
    let fleet = Fleet::start_with(|config| {
        config.tokens = Tokens::default().with("admin", Grant::new(DEFAULT_TENANT, [Scope::Admin]));
        config.strict_workers = true;
    })
    .await;
    let status = async |request: Request<Body>| fleet.router.clone().oneshot(request).await.unwrap().status();
    let path = |content: &str| format!("/v1/blobs/{}", BlobHash::of(content.as_bytes()));
    for content in ["own", "other"] {
        assert_eq!(status(request(Method::PUT, &path(content), "", content.to_owned())).await, StatusCode::CREATED);
    }
    let mut worker = ScriptedWorker::join(&fleet, "a").await;
    let asking = json!({"key": worker_key().public(), "pool": "default"}).to_string();
    let (_, answer) = json_answer(&fleet.router, request(Method::POST, "/v1/workers/a/pass", "", asking)).await;
    let pass: String = worker_key().open(&serde_json::from_value::<PassAnswer>(answer).unwrap().pass.unwrap()).unwrap();

    let mut steps = json!(pipeline("name: p\nsteps: [{name: s, image: busybox, run: echo}]"));
    steps["steps"][0]["sources"] = json!([{"path": "src", "target": "/src", "blob": [BlobHash::of(b"own"), 3]}]);
    let run = json!({"run": RunId::new(), "pipeline": steps}).to_string();
    let (submitted, answer) = json_answer(&fleet.router, request(Method::POST, "/v2/runs", "", run)).await;
    assert_eq!(submitted, StatusCode::CREATED, "{answer}");
    let job = worker.next_job().await;
    worker.started(&job).await;

    let get = async |content: &str| status(request(Method::GET, &path(content), &pass, String::new())).await;
    let unknown = StatusCode::SERVICE_UNAVAILABLE;
    assert_eq!(tokio::join!(get("own"), get("other"), get("none")), (StatusCode::OK, unknown, unknown));
}
