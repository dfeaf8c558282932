//! `docker exec`.

use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bollard::models::{ExecConfig, ExecInspectResponse, ExecStartConfig};
use longshore_supervisor::calls::{Kind, Size, Start};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::detach;
use super::request::{Named, Options, Shared};
use super::streams::{Input, Sink, Upgrade, Wanted, beside, respond};
use crate::body::{self, only};
use crate::container::{Container, KILLED};
use crate::error::{Error, Result};
use crate::exec::{Exec, Stage};
use crate::fleet::Awake;
use crate::process::{Following, Output, is_clients_fault, not_started};
use crate::table::{Table, half_id};

/// A command's id begins with this many digits of its container's id.
const OF_CONTAINER: usize = 32;

/// The keys that Docker's own clients, docker-java and dockerode add to the request for a command, and to its start.
const OF_CLIENTS_AT_CREATE: &str = "Container containerId Detach";
const OF_CLIENTS_AT_START: &str = "execId hijack stream stdin stdout stderr";

pub(super) async fn create(Named(container): Named, body: Bytes) -> Result<impl IntoResponse> {
    let config: ExecConfig = body::read(&body, OF_CLIENTS_AT_CREATE)?;
    only(&json!(config), "AttachStderr AttachStdin AttachStdout Cmd ConsoleSize DetachKeys Env Tty User WorkingDir")?;
    detach::keys(config.detach_keys.as_deref().unwrap_or_default())?;
    container.program()?;
    container.check_unpaused()?;
    if config.cmd.as_ref().is_none_or(Vec::is_empty) {
        return Err(Error::invalid("No exec command specified"));
    }
    let id = container.id[..OF_CONTAINER].to_owned() + &half_id();
    container.execs.lock().insert(id.clone(), Arc::new(Exec { config, stage: watch::Sender::new(Stage::Created) }));
    // bollard's type writes `ID`, which the SDK does not find.
    Ok((StatusCode::CREATED, Json(json!({ "Id": id }))))
}

pub(super) async fn start(
    State(table): Shared,
    Path(id): Path<String>,
    upgrade: Upgrade,
    body: Bytes,
) -> Result<Response> {
    let how: ExecStartConfig = body::read(&body, OF_CLIENTS_AT_START)?;
    only(&json!(how), "ConsoleSize Detach Tty")?;
    let (container, exec) = find(&table, &id)?;
    let sandbox = container.program()?.sandbox;
    container.check_unpaused()?;
    let mut start = container.spec.with_removals(exec.start_in(&container.spec));
    if let (Some(size), Some(&[rows, columns])) = (&mut start.terminal, how.console_size.as_deref()) {
        *size = Size { rows: rows.try_into().unwrap_or(0), columns: columns.try_into().unwrap_or(0) };
    }
    let keys = detach::keys(exec.config.detach_keys.as_deref().unwrap_or_default())?;
    if !exec.begin() {
        return Err(Error::conflict(format!("exec command {id} has already run")));
    }
    let wanted = Wanted {
        stdout: exec.config.attach_stdout == Some(true),
        stderr: exec.config.attach_stderr == Some(true),
        is_raw: how.tty == Some(true),
        detach_keys: (start.input && start.terminal.is_some()).then_some(keys),
    };
    let is_detached = how.detach == Some(true);
    let running = Arc::clone(&exec);
    let talk = move |input, sink| run(container, running, sandbox, start, input, sink);
    let response = respond(upgrade.filter(|_| !is_detached), wanted, talk);
    if !is_detached {
        return Ok(response);
    }
    drop(response);
    match exec.after_start().await {
        Stage::Lost(error) => Err(error),
        Stage::Refused { why, .. } => Err(Error::invalid(why)),
        _ => Ok(StatusCode::OK.into_response()),
    }
}

async fn run(
    container: Arc<Container>,
    exec: Arc<Exec>,
    sandbox: Awake,
    start: Start,
    mut input: Input,
    mut sink: Sink,
) {
    let ended = tokio::select! {
        biased;
        state = container.until(|state| state.is_removed || state.lost.is_some()) => {
            state.known().map(|_| Stage::Ended { pid: 0, code: KILLED })
        }
        ended = follow(&container, &exec, sandbox, start, &mut input, &mut sink) => ended,
    };
    let error = ended.clone().inspect_err(|error| container.lose(error)).err();
    // Clients ask for the exit code as soon as the output ends.
    exec.stage.send_replace(ended.unwrap_or_else(Stage::Lost));
    drop(container);
    sink.close(input, error.as_ref()).await;
}

/// Errors of the sink are ignored, because a command goes on when its client leaves.
async fn follow(
    container: &Container,
    exec: &Exec,
    sandbox: Awake,
    start: Start,
    input: &mut Input,
    sink: &mut Sink,
) -> Result<Stage> {
    container.refresh_mounts(&sandbox).await?;
    let mut following = match Following::start(sandbox, start.clone()).await {
        Err(Error::Inside(failure)) if is_clients_fault(&failure) => {
            let (why, code) = not_started(&failure, &start.argv[0]);
            let why = format!("OCI runtime exec failed: exec failed: {why}");
            drop(sink.send(Kind::Data, format!("{why}\r\n").as_bytes()).await);
            return Ok(Stage::Refused { why, code });
        }
        started => started?,
    };
    let process = following.process.clone();
    exec.stage.send_replace(Stage::Running(process.clone()));
    let output = async {
        loop {
            match following.next().await? {
                Output::Bytes(kind, bytes) => drop(sink.send(kind, &bytes).await),
                Output::Ended(ended) => {
                    container.write_back(&process.sandbox).await?;
                    return Ok(Stage::Ended { pid: process.pid, code: ended.status.code().into() });
                }
            }
        }
    };
    // The command may have started just after the container's other processes were killed.
    let stop = async {
        container.until(|state| state.program.is_none()).await;
        process.kill().await;
    };
    let output = Box::pin(beside(stop, output));
    if start.input { beside(process.feed(input, start.terminal.is_none()), output).await } else { output.await }
}

pub(super) async fn resize(State(table): Shared, Path(id): Path<String>, options: Options) -> Result<()> {
    let Stage::Running(process) = find(&table, &id)?.1.after_start().await else { return Ok(()) };
    process.resize(options.size()?).await
}

pub(super) async fn inspect(State(table): Shared, Path(id): Path<String>) -> Result<Json<Value>> {
    let (container, exec) = find(&table, &id)?;
    let stage = exec.after_start().await;
    let (pid, code) = match &stage {
        Stage::Created | Stage::Starting => (0, None),
        Stage::Running(process) => (process.pid, None),
        Stage::Ended { pid, code } => (*pid, Some(*code)),
        Stage::Refused { code, .. } => (0, Some(*code)),
        Stage::Lost(error) => return Err(Error::Fleet(error.to_string())),
    };
    let mut described = json!(ExecInspectResponse {
        id: Some(id),
        container_id: Some(container.id.clone()),
        running: Some(matches!(stage, Stage::Running(_))),
        pid: Some(pid.into()),
        ..ExecInspectResponse::default()
    });
    // The SDK needs this field even while it is null.
    described["ExitCode"] = code.into();
    Ok(Json(described))
}

fn find(table: &Table, id: &str) -> Result<(Arc<Container>, Arc<Exec>)> {
    let unknown = || Error::not_found(format!("No such exec instance: {id}"));
    let container = id.get(..OF_CONTAINER).and_then(|own| table.find_even_lost(own).ok()).ok_or_else(unknown)?;
    let exec = container.execs.lock().get(id).cloned().ok_or_else(unknown)?;
    Ok((container, exec))
}
