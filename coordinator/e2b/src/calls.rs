//! Passes a [call](longshore_supervisor::calls) on to a sandbox, and returns the supervisor's frames as they are.

use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::http::header::{CONNECTION, UPGRADE};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use hyper::upgrade::OnUpgrade;
use longshore_http::tunnel::join;
use longshore_sandboxes::SandboxError;
use longshore_supervisor::calls::{self, Call, Cause, Program, Reply};
use longshore_wire::transport::CALL_PROTOCOL;
use tokio::io::AsyncReadExt as _;
use tokio_util::io::ReaderStream;

use crate::error::Refusal;
use crate::parse;
use crate::sandboxes::{By, SandboxesState};

const PIECE_BYTES: usize = 32 * 1024;

/// A client that has more to send than the call asks for an upgrade.
pub(crate) async fn call(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    Path(id): Path<String>,
    upgrade: Option<Extension<OnUpgrade>>,
    body: Bytes,
) -> Result<Response, Refusal> {
    let sandbox = sandboxes.find_target(Some(&by.own_tenant()?), &id).await?;
    let mut call: Call = parse(&body)?;
    if let Call::Start(start) = &mut call {
        start.logged_max = sandboxes.logged_max(&sandbox);
    }
    if matches!(call, Call::Live { .. } | Call::Pause | Call::Hold | Call::Once { .. }) {
        return Err(Refusal::invalid("only the coordinator may make this call"));
    }
    let (reply, connection) = match sandboxes.ask(&sandbox, &call).await {
        Err(SandboxError::Inside(failure)) => return Ok(frame(&Reply::Failed(failure)).into_response()),
        Err(error) if error.is_own_end() => {
            return Ok(frame(&Reply::Failed(Cause::Ended.because(error.to_string()))).into_response());
        }
        // The worker may come back with the sandbox.
        Err(error @ SandboxError::Unreachable(..)) => {
            return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()));
        }
        asked => asked?,
    };
    let (rest, requests) = connection.into_socket().into_inner();
    let socket = tokio::io::join(std::io::Cursor::new(frame(&reply)).chain(rest), requests);
    let Some(Extension(near)) = upgrade else {
        let frames = Body::from_stream(ReaderStream::with_capacity(socket, PIECE_BYTES));
        return Ok(([("x-accel-buffering", "no")], frames).into_response());
    };
    join(near, async { Some(socket) });
    Ok((StatusCode::SWITCHING_PROTOCOLS, [(CONNECTION, "upgrade"), (UPGRADE, CALL_PROTOCOL)]).into_response())
}

pub(crate) async fn program(
    State(sandboxes): SandboxesState,
    Extension(by): By,
    Path(id): Path<String>,
) -> Result<Json<Program>, Refusal> {
    let sandbox = sandboxes.find_target(Some(&by.own_tenant()?), &id).await?;
    Ok(Json(sandboxes.program_of(&sandbox).await?))
}

fn frame(reply: &Reply) -> Vec<u8> {
    let mut frame = Vec::new();
    calls::message(reply, &mut frame);
    frame
}
