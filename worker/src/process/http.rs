//! Serves a worker's `/metrics`, `/healthz` and `/readyz`.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use longshore_engine::Engine;
use tokio::net::TcpListener;

use crate::state::context::Context;

/// The content type of Prometheus' text format.
const TEXT_FORMAT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// How long open requests may take once the worker has stopped. A client that neither sends nor reads would keep the
/// process alive for ever.
const LAST_ANSWERS: Duration = Duration::from_secs(1);

/// Serves until the worker has stopped.
pub(super) async fn serve<E: Engine>(context: Arc<Context<E>>, listener: TcpListener) {
    let stopped = context.shutdown.stopped.clone();
    let router = Router::new()
        .route("/metrics", get(metrics))
        // The health check always succeeds, because a lost broker or Engine comes back without a restart of the worker.
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .with_state(context);
    let server = axum::serve(listener, router).with_graceful_shutdown(stopped.clone().cancelled_owned());
    let late = async {
        stopped.cancelled().await;
        tokio::time::sleep(LAST_ANSWERS).await;
    };
    tokio::select! {
        biased;
        ended = server.into_future() => if let Err(error) = ended {
            tracing::error!(%error, "the health endpoint stopped");
        },
        () = late => {}
    }
}

async fn metrics<E: Engine>(State(context): State<Arc<Context<E>>>) -> Response {
    match &context.config.metrics_render {
        Some(recorder) => ([(header::CONTENT_TYPE, TEXT_FORMAT)], recorder.render()).into_response(),
        None => (StatusCode::NOT_FOUND, "this process records no metrics\n").into_response(),
    }
}

/// Serves `/readyz`. The worker is ready if it could run a job now.
async fn ready<E: Engine>(State(context): State<Arc<Context<E>>>) -> Response {
    let mut missing = Vec::new();
    if !context.broker.connected() {
        missing.push("no connection to the broker");
    }
    if !*context.reachable.borrow() {
        missing.push("the Engine does not answer");
    }
    if *context.host_disk.full.borrow() {
        missing.push("the Engine's disk is nearly full");
    }
    if *context.blobs.store.refused.borrow() {
        missing.push("the coordinator refuses the token");
    }
    if context.reporter.last_sent() == 0 {
        missing.push("hello was not sent yet");
    }
    if missing.is_empty() {
        "ready\n".into_response()
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", missing.join("\n"))).into_response()
    }
}
