//! The users of a schedule: they submit runs, and cancel or retry some of them.

use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, StatusCode};
use http_body_util::BodyExt as _;
use longshore_pipeline::Pipeline;
use tokio::time::{sleep, timeout};
use tower::ServiceExt as _;

use crate::fleet::Fleet;
use crate::plan::RunPlan;

/// How long a user waits for an answer before repeating the request.
const PATIENCE: Duration = Duration::from_secs(10);

/// Without faults, a cancelled run is settled within this time: the commands here end at TERM.
const CANCELLED_WITHIN: Duration = Duration::from_secs(2);

/// Submits a run, and cancels and retries it if that is planned. `nth` is the coordinator that is asked first. In a `quiet`
/// schedule nothing may delay the cancellation.
pub async fn submit(fleet: Fleet, run: RunPlan, nth: usize, quiet: bool) {
    let pipeline = match longshore_pipeline::parse("sim.yaml", &run.file(fleet.image())) {
        Ok(pipeline) => Pipeline { no_cache: run.no_cache, ..pipeline },
        Err(error) => return fleet.world().violated(format!("a valid pipeline is refused: {error:?}")),
    };
    let body = serde_json::json!({ "run": run.id, "pipeline": pipeline }).to_string();
    sleep(Duration::from_millis(run.submitted_ms)).await;
    post(&fleet, nth, run.tenant, "/v1/runs", &body).await;
    if let Some(cancelled_ms) = run.cancelled_ms {
        sleep(Duration::from_millis(cancelled_ms.saturating_sub(run.submitted_ms))).await;
        fleet.world().count("run cancelled");
        post(&fleet, nth, run.tenant, &format!("/v1/runs/{}/cancel", run.id), "").await;
        if quiet && timeout(CANCELLED_WITHIN, settled(&fleet, &run)).await.is_err() {
            fleet.world().violated(format!("{} was cancelled, but is not settled (P13)", run.id));
        }
    }
    if run.retried {
        settled(&fleet, &run).await;
        // Use either of two retry requests. Only the second one also retries failed rows.
        let body = if run.id.0.as_u128().is_multiple_of(2) {
            r#"{"only": []}"#
        } else {
            r#"{"only": ["failed", "infra", "missing"]}"#
        };
        post(&fleet, nth, run.tenant, &format!("/v1/runs/{}/retry", run.id), body).await;
    }
}

async fn settled(fleet: &Fleet, run: &RunPlan) {
    while fleet.database().read(|tables| tables.runs.get(&run.id).is_none_or(|run| run.summary.outcome.is_none())) {
        sleep(Duration::from_millis(200)).await;
    }
}

/// Sends a request to one coordinator after the other until one accepts it.
pub async fn post(fleet: &Fleet, mut nth: usize, tenant: &str, path: &str, body: &str) {
    loop {
        if let Some((status, text)) = post_once(fleet, nth, tenant, path, body).await {
            fleet.world().note("answer", status.as_u16().into(), || format!("user: {path}: {status} {text}"));
            // A retry is refused if every step has passed, or if an earlier copy of the request succeeded but its
            // response was lost.
            if status.is_success() || text.contains("nothing_to_retry") || text.contains("run_open") {
                return;
            }
            if status.is_client_error() && status != StatusCode::CONFLICT {
                return fleet.world().violated(format!("{path} is answered with {status}: {text}"));
            }
        }
        nth += 1;
        sleep(Duration::from_millis(700)).await;
    }
}

async fn post_once(fleet: &Fleet, nth: usize, tenant: &str, path: &str, body: &str) -> Option<(StatusCode, String)> {
    let (process, router) = fleet.api(nth)?;
    let request = Request::post(path)
        .header("content-type", "application/json")
        .header("authorization", format!("Bearer {tenant}"))
        .body(Body::from(body.to_owned()))
        .expect("INVARIANT: the path is valid");
    // Serve the request in a task of the coordinator's process, which may be stopped or killed meanwhile.
    let answer = process.spawn(async move {
        let answer = router.oneshot(request).await.ok()?;
        let status = answer.status();
        let text = answer.into_body().collect().await.ok()?.to_bytes();
        Some((status, String::from_utf8_lossy(&text).into_owned()))
    });
    timeout(PATIENCE, answer).await.ok()?.ok()?
}
