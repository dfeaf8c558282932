//! Creates, starts, pauses, stops and removes containers.

use std::time::Duration;

use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bollard::models::{ContainerCreateBody, ContainerCreateResponse};
use futures_util::FutureExt as _;
use serde_json::{Value, json};

use super::request::{Named, Options, Shared};
use crate::body::{self, only};
use crate::container::Container;
use crate::error::{Error, Result};
use crate::socket::is_sdk;
use crate::spec::{Spec, signal};

/// Docker's default grace period.
const STOP_SECS: i64 = 10;

pub(super) async fn create(State(table): Shared, options: Options, body: Bytes) -> Result<impl IntoResponse> {
    // dockerode and docker-java repeat the query in the body, and add their logins.
    let body: ContainerCreateBody = body::read(&body, "name platform authConfig")?;
    let spec = Spec::read(&json!(body), &table.fleet.config.ignored_capabilities)?;
    let id = Box::pin(table.create(options.text("name"), options.text("platform"), spec)).await?;
    Ok((StatusCode::CREATED, Json(ContainerCreateResponse { id, warnings: Vec::new() })))
}

pub(super) async fn start(Named(container): Named, body: Bytes) -> Result<StatusCode> {
    // Before version 1.24 of the API, `HostConfig` came with the start.
    only(&body::read::<Value>(&body, "")?, "")?;
    finish(async move {
        let _turn = container.turn.lock().await;
        container.check_unpaused()?;
        if container.program().is_ok() {
            return Ok(StatusCode::NOT_MODIFIED);
        }
        container.start().await.map(|()| StatusCode::NO_CONTENT)
    })
    .await
}

pub(super) async fn stop(Named(container): Named, options: Options) -> Result<StatusCode> {
    if container.program().is_err() {
        return Ok(StatusCode::NOT_MODIFIED);
    }
    finish(async move { stop_as_asked(&container, &options).await.map(|()| StatusCode::NO_CONTENT) }).await
}

pub(super) async fn restart(Named(container): Named, options: Options) -> Result<StatusCode> {
    finish(async move {
        let _turn = container.turn.lock().await;
        stop_as_asked(&container, &options).await?;
        container.start().await.map(|()| StatusCode::NO_CONTENT)
    })
    .await
}

async fn stop_as_asked(container: &Container, options: &Options) -> Result<()> {
    let config = &container.spec.config;
    let name = options.get("signal").or(config.stop_signal.as_deref()).filter(|it| !it.is_empty()).unwrap_or("TERM");
    let seconds = options.number("t")?.or(config.stop_timeout).unwrap_or(STOP_SECS);
    container.stop(signal(name)?, seconds.try_into().map_or(Duration::MAX, Duration::from_secs)).await
}

pub(super) async fn kill(Named(container): Named, options: Options) -> Result<StatusCode> {
    container.program()?;
    container.signal(signal(options.get("signal").unwrap_or("KILL"))?).await.map(|_| StatusCode::NO_CONTENT)
}

pub(super) async fn pause(Named(container): Named) -> Result<StatusCode> {
    finish(async move {
        let _turn = container.turn.lock().await;
        container.check_unpaused()?;
        container.set_paused(&container.program()?, true).await.map(|()| StatusCode::NO_CONTENT)
    })
    .await
}

pub(super) async fn unpause(Named(container): Named) -> Result<StatusCode> {
    finish(async move {
        let _turn = container.turn.lock().await;
        if !container.state().is_paused {
            let message = format!("Container {} is not paused", container.id);
            return Err(Error::Refused(StatusCode::INTERNAL_SERVER_ERROR, message));
        }
        container.set_paused(&container.program()?, false).await.map(|()| StatusCode::NO_CONTENT)
    })
    .await
}

pub(super) async fn remove(State(table): Shared, Path(name): Path<String>, options: Options) -> Result<StatusCode> {
    let container = table.find_even_lost(&name)?;
    if container.program().is_ok() && !options.flag("force") {
        return Err(Error::conflict(format!("container {name} is running: stop it first, or force its removal")));
    }
    table.remove(&container).await;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn rename(State(table): Shared, Named(container): Named, options: Options) -> Result<StatusCode> {
    table.rename(&container, options.text("name").trim_start_matches('/')).map(|()| StatusCode::NO_CONTENT)
}

pub(super) async fn resize(Named(container): Named, options: Options) -> Result<()> {
    container.program()?.resize(options.size()?).await
}

pub(super) async fn wait(Named(container): Named, options: Options, headers: HeaderMap) -> Result<Response> {
    let condition = options.get("condition").unwrap_or("not-running");
    if !["not-running", "next-exit", "removed"].contains(&condition) {
        return Err(Error::invalid(format!("invalid condition: {condition}")));
    }
    let is_ahead = condition != "not-running";
    let wants_removal = condition == "removed";
    let exits = container.state().exits + u64::from(is_ahead);
    let result = async move {
        let state = container.until(|state| {
            let has_ended = state.is_removed || (state.exits >= exits && !wants_removal);
            state.lost.is_some() || (state.program.is_none() && has_ended)
        });
        state.await.known().map(|state| json!({ "StatusCode": state.exit_code }))
    };
    // The `docker` program starts or attaches only when it has the head of this response, and the SDK's users recognise
    // a timeout by the exception for a missing body. The SDK ignores the field `Error`, so its response breaks off.
    let reads_error = !is_sdk(&headers);
    let body = result.map(move |result| match result {
        Err(error) if reads_error => Ok(json!({ "Error": { "Message": error.to_string() } }).to_string()),
        result => result.map(|ended| ended.to_string()),
    });
    Ok(([(CONTENT_TYPE, "application/json")], Body::from_stream(body.into_stream())).into_response())
}

/// Completes a change even if the client disconnects.
async fn finish(change: impl Future<Output = Result<StatusCode>> + Send + 'static) -> Result<StatusCode> {
    tokio::spawn(change).await.map_err(|panic| Error::Fleet(panic.to_string()))?
}
