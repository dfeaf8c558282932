//! Submits a pipeline that a user has typed or pasted into the web UI. Such a pipeline has no project directory, so it
//! cannot use `sources`.

use std::sync::Arc;

use axum::extract::State;
use axum::extract::rejection::FormRejection;
use axum::response::{IntoResponse, Redirect, Response};
use axum::{Extension, Form};
use longshore_http::ApiError;
use longshore_protocol::RunId;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_service::submit::Ticket;
use longshore_service::submit::file::PipelineFile;
use longshore_service::warnings::Warnings;
use longshore_wire::tokens::Scope;
use serde::Deserialize;
use serde_json::json;

use crate::render::{Answer, page};

const EXAMPLE: &str =
    "name: hello\nsteps:\n  - name: greet\n    image: busybox:latest\n    run: echo \"hello from $(hostname)\"\n";

#[derive(Deserialize)]
pub(crate) struct Typed {
    /// The new run's id. It is generated when the form is rendered, so that a double click starts only one run.
    run: RunId,
    pipeline: String,
}

pub(crate) async fn form(Extension(caller): Extension<Caller>) -> Answer {
    caller.require(Scope::Submit)?;
    Ok(show(&caller, EXAMPLE, None))
}

pub(crate) async fn submit(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    typed: Result<Form<Typed>, FormRejection>,
) -> Answer {
    caller.require(Scope::Submit)?;
    let Form(Typed { run, pipeline: text }) = typed?;
    let ticket = Ticket { by: caller.clone(), tenant: caller.grant.tenant.clone(), run, key: None };
    let file = PipelineFile::alone(text.replace("\r\n", "\n"));
    Ok(match service.submit_file(ticket, file, &Warnings::default()).await {
        Ok(_) => Redirect::to(&format!("/runs/{run}")).into_response(),
        Err(error) => {
            let form = show(&caller, &text, Some(&error.to_string()));
            (ApiError::from(error).status(), form).into_response()
        }
    })
}

fn show(caller: &Caller, text: &str, problem: Option<&str>) -> Response {
    page("submit.html", Some(caller), &json!({ "run": RunId::new(), "text": text, "problem": problem }))
}
