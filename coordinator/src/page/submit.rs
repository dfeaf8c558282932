//! Submits a pipeline that is typed or pasted. It has no directory, so it can have no sources.

use std::sync::Arc;

use axum::extract::State;
use axum::extract::rejection::FormRejection;
use axum::response::{IntoResponse, Redirect, Response};
use axum::{Extension, Form};
use longshore_protocol::RunId;
use serde::Deserialize;
use serde_json::json;

use super::render::{Answer, page};
use crate::accounts::Scope;
use crate::api::ApiState;
use crate::api::auth::Caller;
use crate::api::pipelines::PipelineFile;
use crate::api::submit::Ticket;
use crate::api::warnings::Warnings;

const EXAMPLE: &str =
    "name: hello\nsteps:\n  - name: greet\n    image: busybox:latest\n    run: echo \"hello from $(hostname)\"\n";

#[derive(Deserialize)]
pub(super) struct Typed {
    /// Chosen with the form, so that a double click is one run.
    run: RunId,
    pipeline: String,
}

pub(super) async fn form(Extension(caller): Extension<Caller>) -> Answer {
    caller.require(Scope::Submit)?;
    Ok(show(&caller, EXAMPLE, None))
}

pub(super) async fn submit(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    typed: Result<Form<Typed>, FormRejection>,
) -> Answer {
    caller.require(Scope::Submit)?;
    let Form(Typed { run, pipeline: text }) = typed?;
    let ticket = Ticket { by: caller.clone(), tenant: caller.grant.tenant.clone(), run, key: None };
    let file = PipelineFile::alone(text.replace("\r\n", "\n"));
    Ok(match state.submit_file(ticket, file, &Warnings::default()).await {
        Ok(_) => Redirect::to(&format!("/runs/{run}")).into_response(),
        Err(error) => (error.status(), show(&caller, &text, Some(&error.to_string()))).into_response(),
    })
}

fn show(caller: &Caller, text: &str, problem: Option<&str>) -> Response {
    page("submit.html", Some(caller), &json!({ "run": RunId::new(), "text": text, "problem": problem }))
}
