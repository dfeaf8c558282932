//! Runs a container's own process: attaches, starts, and reports its output and its exit.

use std::collections::HashMap;
use std::io;
use std::pin::pin;
use std::time::Duration;

use bollard::errors::Error as ClientError;
use bollard::query_parameters::{AttachContainerOptionsBuilder, EventsOptionsBuilder, WaitContainerOptionsBuilder};
use futures_util::stream::StreamExt;
use longshore_engine::{
    ContainerName, EngineError, Exit, ExitStatus, Hit, OUTPUT_PIECES_MAX, Piece, Provided, Running,
};
use longshore_protocol::output::Offsets;
use longshore_protocol::process::watch;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::inject::inject;
use super::output::{AttachedFrames, OutputCopy, OutputEnd};
use crate::api::{Api, QUESTION, errors};
use crate::containers;

/// How long to keep reading after the Engine became unreachable. Output that was already sent arrives sooner, and the
/// stream may never close.
const REST_OF_THE_LOST: Duration = Duration::from_secs(1);

/// How long to wait for an OOM event after a command's exit. The Engine learns of an OOM kill and of an exit
/// separately, in either order. On a busy machine the OOM notice came up to 0.12 s after the exit.
const LATE_OOM: Duration = Duration::from_millis(2500);

/// How long Podman may take to record an exit after it has ended the command's output.
const LATE_EXIT: Duration = Duration::from_secs(3);

pub(crate) async fn start(api: &Api, container: &ContainerName, provided: &Provided) -> Result<Running, EngineError> {
    provided.check_direct()?;
    // Start only a container that has never run, because the Engine would restart a container that has already ended.
    let status = api.inspect(container.as_str()).await?.state.and_then(|state| state.status);
    if status.is_some_and(|status| status.to_string() != "created") {
        let reason = format!("{container} was started before");
        return Err(EngineError::Refused { operation: "start", status: 400, reason });
    }
    for file in provided.files() {
        // The file is world-writable, because a script may switch users.
        Box::pin(add_file(api, container, file.path(false), 0o666, "")).await?;
    }
    if let Some(row) = &provided.row {
        Box::pin(add_file(api, container, Provided::row_path(false), 0o444, row)).await?;
    }
    // Attach before starting the container. The Engine connects the streams before it answers, so no output is lost
    // from here on.
    let attach = || async {
        let options = AttachContainerOptionsBuilder::new().stream(true).stdout(true).stderr(true).logs(false).build();
        let call = api.client().attach_container(container.as_str(), Some(options));
        api.limited("attach", QUESTION, call).await.map_err(|error| errors::gone(error, container.as_str()))
    };
    let started = containers::start_attached(api, container.as_str(), attach).await;
    let attached = started.map_err(|error| errors::start_refused(error, container))?;

    let (output_tx, output) = mpsc::channel(OUTPUT_PIECES_MAX);
    let (exit_tx, exit) = oneshot::channel();
    // Drop the receiver of the channel that acknowledges output. Without a supervisor, output needs no acknowledgement.
    let (spooled, _) = watch::channel(Offsets::default());
    tokio::spawn(follow(api.clone(), container.clone(), attached.output, output_tx, exit_tx));
    Ok(Running { exit, output, spooled })
}

/// Adds a file to the container, replacing any that an earlier step left at that path.
async fn add_file(api: &Api, container: &ContainerName, path: &str, mode: u32, text: &str) -> Result<(), EngineError> {
    let mut header = tar::Header::new_gnu();
    header.set_mode(mode);
    header.set_size(text.len() as u64);
    header.set_mtime(0);
    let mut tar = tar::Builder::new(Vec::new());
    let written = tar.append_data(&mut header, path.trim_start_matches('/'), text.as_bytes());
    let tar = written.and_then(|()| tar.into_inner()).expect("INVARIANT: it is in memory, and its name is short");
    inject(api, container, Some(""), "/", io::Cursor::new(tar)).await
}

/// The background task of a [`Running`] command. It copies the command's output, and then sends its exit status.
async fn follow(
    api: Api,
    container: ContainerName,
    frames: AttachedFrames,
    output: mpsc::Sender<Piece>,
    mut exit: oneshot::Sender<Result<Exit, EngineError>>,
) {
    let started = Instant::now();
    let mut copy = OutputCopy::new(frames);
    let mut output_end = None;
    let code = {
        let mut waited = pin!(wait(&api, &container));
        loop {
            tokio::select! {
                () = exit.closed() => return, // nobody waits for it any more
                code = &mut waited => break code,
                end = copy.run(&output), if output_end.is_none() => {
                    // Close the output connection. If the connection stayed open without being read, it would
                    // eventually block the command.
                    copy.detach();
                    if let Err(error) = check_output_end(&api, &container, &end).await {
                        break Err(error);
                    }
                    output_end = Some(end);
                }
            }
        }
    };
    let ran = started.elapsed();
    let ended = match (code, output_end) {
        (Ok(code), Some(end)) => Ok((code, end)),
        (Ok(code), None) => Ok((code, copy.run_after_exit(&output).await)),
        (Err(error), _) => {
            // It is unknown whether the command is still running. Log the output that has arrived, but do not wait for
            // more.
            let _ = tokio::time::timeout(REST_OF_THE_LOST, copy.run(&output)).await;
            Err(error)
        }
    };
    drop((output, copy));
    let answer = match ended {
        Err(error) => Err(error),
        Ok((_, OutputEnd::Broken(reason))) => Err(api.lost(reason)),
        Ok((code, OutputEnd::Complete | OutputEnd::Unwanted)) => exit_of(&api, &container, code, ran).await,
    };
    // Ignore a send error, which means that the caller no longer waits for the exit status.
    let _ = exit.send(answer);
}

/// Returns an error if the output ended before the command did. Any further output is lost, which makes the exit code
/// invalid, so the caller must learn of it at once.
async fn check_output_end(api: &Api, container: &ContainerName, end: &OutputEnd) -> Result<(), EngineError> {
    match end {
        OutputEnd::Broken(reason) => Err(api.lost(reason.as_str())),
        OutputEnd::Complete if runs(api, container).await? => Err(api.lost("the output ended before the command did")),
        OutputEnd::Complete | OutputEnd::Unwanted => Ok(()),
    }
}

async fn exit_of(api: &Api, container: &ContainerName, code: u8, ran: Duration) -> Result<Exit, EngineError> {
    // Ask whether the command ran out of memory. A response also proves that the Engine is still running, and did not
    // lose the end of the output.
    let oom_killed = oom_killed(api, container, code).await?;
    Ok(Exit {
        status: ExitStatus::Code(code),
        oom_killed,
        ran: Some(ran),
        usage: None,
        out_of_lease: false,
        wrote_summary: false,
        hit: Hit { memory: oom_killed, ..Hit::default() },
    })
}

/// Waits for the container to end, and returns its exit code. This uses the Engine's `wait` call, the only call that
/// distinguishes exit code 0 from an unknown exit code.
async fn wait(api: &Api, container: &ContainerName) -> Result<u8, EngineError> {
    let options = WaitContainerOptionsBuilder::new().condition("not-running").build();
    // There is no time limit: the worker stops the container at the step's timeout.
    let answer = api.client().wait_container(container.as_str(), Some(options)).next().await;
    let code = match answer {
        Some(Ok(answer)) => match answer.error.and_then(|error| error.message) {
            Some(reason) if !reason.is_empty() => {
                return Err(EngineError::Refused { operation: "wait", status: 500, reason });
            }
            _ => answer.status_code,
        },
        // bollard reports every non-zero exit code as an error.
        Some(Err(ClientError::DockerContainerWaitError { error, code })) if error.is_empty() => code,
        Some(Err(ClientError::DockerContainerWaitError { error, .. })) => {
            return Err(EngineError::Refused { operation: "wait", status: 500, reason: error });
        }
        Some(Err(error)) => {
            return Err(errors::gone(api.error("wait", error), container.as_str()));
        }
        None => return Err(api.lost(format!("the Engine's response ended without the exit status of {container}"))),
    };
    u8::try_from(code).map_err(|_| api.lost(format!("the Engine gave {code} as the exit status of {container}")))
}

/// Whether the command is still running. If it is running although its output has ended, the connection was cut. The
/// Engine ends the output only when the command exits, even if the command closed its streams earlier. This check has
/// no race, because the Engine holds the container's lock while it ends the output and records the exit (moby
/// `daemon/monitor.go`).
async fn runs(api: &Api, container: &ContainerName) -> Result<bool, EngineError> {
    if api.is_podman() {
        return tokio::time::timeout(LATE_EXIT, wait(api, container)).await.map_or(Ok(true), |end| end.map(|_| false));
    }
    Ok(api.inspect(container.as_str()).await?.state.and_then(|state| state.running).unwrap_or(false))
}

async fn oom_killed(api: &Api, container: &ContainerName, code: u8) -> Result<bool, EngineError> {
    let inspected = api.inspect(container.as_str()).await?;
    let oom_killed = inspected.state.and_then(|state| state.oom_killed).unwrap_or(false);
    let limited = inspected.host_config.and_then(|config| config.memory).is_some_and(|bytes| bytes > 0);
    // Look for a late OOM event only if the command ended by SIGKILL under a memory limit. In no other case can the
    // Engine's OOM flag be missing.
    match inspected.id {
        Some(id) if !oom_killed && code == 128 + 9 && limited => has_oom_event(api, &id).await,
        _ => Ok(oom_killed),
    }
}

/// Whether the Engine reports an OOM event for the container within [`LATE_OOM`]. Engine 20.10 sets `OOMKilled` only at
/// the exit. A later OOM notice appears only in the Engine's events.
async fn has_oom_event(api: &Api, id: &str) -> Result<bool, EngineError> {
    let filters = HashMap::from([("container", vec![id]), ("event", vec!["oom"])]);
    // Include all past events that the Engine has kept.
    let options = EventsOptionsBuilder::new().since("1").filters(&filters).build();
    match tokio::time::timeout(LATE_OOM, api.client().events(Some(options)).next()).await {
        Ok(Some(event)) => event.map(|_| true).map_err(|error| api.error("events", error)),
        Ok(None) => Err(api.lost("its event stream ended")),
        Err(_) => Ok(false),
    }
}
