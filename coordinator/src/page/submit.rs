//! Submits a pipeline that is typed or pasted. It has no directory, so it can have no sources.

use std::sync::Arc;

use axum::extract::State;
use axum::extract::rejection::FormRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect};
use axum::{Extension, Form};
use longshore_protocol::RunId;
use longshore_protocol::process::blocking;
use serde::Deserialize;
use serde_json::json;

use super::render::{Answer, page};
use crate::accounts::Scope;
use crate::api::ApiState;
use crate::api::auth::Caller;
use crate::pipeline::{Pipeline, Submission, parse_for};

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
    show(&caller, EXAMPLE, None)
}

pub(super) async fn submit(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    typed: Result<Form<Typed>, FormRejection>,
) -> Answer {
    caller.require(Scope::Submit)?;
    let Form(Typed { run, pipeline: text }) = typed?;
    let to_read = text.replace("\r\n", "\n");
    let (status, problem) = match blocking(move || read(run, &to_read)).await {
        Err(problem) => (StatusCode::UNPROCESSABLE_ENTITY, problem),
        Ok(pipeline) => match state.submit(caller.grant.tenant.clone(), run, None, pipeline).await {
            Ok(_) => return Ok(Redirect::to(&format!("/runs/{run}")).into_response()),
            Err(error) => (error.status(), error.to_string()),
        },
    };
    Ok((status, show(&caller, &text, Some(&problem))?).into_response())
}

fn show(caller: &Caller, text: &str, problem: Option<&str>) -> Answer {
    page("submit.html", Some(caller), &json!({ "run": RunId::new(), "text": text, "problem": problem }))
}

fn read(run: RunId, text: &str) -> Result<Pipeline, String> {
    let submission = Submission { run: Some(run), ..Submission::default() };
    let pipeline = parse_for(&submission, "pipeline.yaml", text).map_err(|errors| format!("{errors:#}"))?.pipeline;
    if pipeline.steps.iter().any(|step| !step.sources.is_empty()) || pipeline.builds().next().is_some() {
        return Err("Sources and built images need their directory: use `longshore submit FILE`.".to_owned());
    }
    Ok(pipeline)
}
