//! Implements E2B's RPC service `process.Process`.

use std::collections::BTreeMap;

use axum::http::{Method, StatusCode};
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::{Stream, StreamExt as _, stream};
use longshore_protocol::observed::{LimitHit, LimitKind};
use longshore_sandboxes::{Following, Output, SandboxError};
use longshore_supervisor::calls::{Call, Ended, Listed, Reply, Size, Start, Which};
use longshore_supervisor::wire::Status;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::Refusal;
use crate::inside::Inside;
use crate::rpc::{self, Rpc};

/// The fields of all requests to this service.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Message {
    process: Process,
    pty: Option<Terminal>,
    tag: Option<String>,
    stdin: Option<bool>,
    input: Input,
    signal: Value,
    /// A Longshore extension that lifts the output limit, for clients that do not keep the output in memory.
    #[serde(rename = "unlimitedOutput")]
    unlimited_output: bool,
}

/// Describes a process to start, or selects an existing process.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Process {
    cmd: String,
    args: Vec<String>,
    envs: BTreeMap<String, String>,
    cwd: Option<String>,
    pid: Option<u32>,
    tag: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Terminal {
    size: BTreeMap<String, u16>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Input {
    #[serde(alias = "pty")]
    stdin: String,
}

pub(crate) async fn serve(inside: Inside, name: &str, rpc: Rpc) -> Result<Response, Refusal> {
    let Inside { sandboxes, sandbox, user } = inside;
    let Message { process, pty, tag, stdin, input, signal, unlimited_output } = rpc.parse()?;
    let memory_bytes = sandbox.memory_bytes();
    let follow = |following: Result<Following, SandboxError>, timeout_ms| {
        let limited = following.map(|it| if unlimited_output { it.without_limit() } else { it });
        rpc::stream(
            limited.map(|it| rpc::within(timeout_ms, events(it, memory_bytes))).map_err(Refusal::from),
            json!({ "event": { "keepalive": {} } }),
        )
    };
    let size = pty.map(|Terminal { size }| {
        let of = |name: &str| size.get(name).copied().unwrap_or_default();
        Size { rows: of("rows"), columns: of("cols") }
    });
    let which = process
        .pid
        .map(Which::Pid)
        .or(process.tag.map(Which::Tag))
        .ok_or_else(|| Refusal::invalid("the request names no process"));
    let call = match name {
        "Start" => {
            let argv = [process.cmd].into_iter().chain(process.args).collect();
            let env = process.envs;
            let workdir = process.cwd.filter(|cwd| !cwd.is_empty());
            let input = stdin != Some(false);
            let terminal = size;
            let timeout_ms = rpc.timeout_ms;
            let logged_max = sandboxes.logged_max(&sandbox);
            let start =
                Start { argv, env, user, workdir, tag, input, terminal, timeout_ms, logged_max, ..Start::default() };
            // Set no timeout on the stream. The supervisor kills the command when its timeout expires, and that ends
            // the stream too.
            return Ok(follow(sandboxes.start(sandbox, start).await, None));
        }
        "Connect" => return Ok(follow(sandboxes.attach(sandbox, which?).await, rpc.timeout_ms)),
        "List" => Call::Processes,
        "SendInput" => Call::Input { process: which?, data: input.stdin },
        "CloseStdin" => Call::CloseInput(which?),
        "SendSignal" => Call::Signal(which?, signal_number(&signal)?),
        "Update" => Call::Resize(which?, size.ok_or_else(|| Refusal::invalid("the request has no size"))?),
        _ => return Err(Refusal::not_served(&Method::POST, &format!("/process.Process/{name}"))),
    };
    Ok(rpc::answer(match sandboxes.call(&sandbox, &call).await? {
        Reply::Processes(all) => json!({ "processes": all.iter().map(listed).collect::<Value>() }),
        _ => json!({}),
    }))
}

/// Converts the signal in a request to its number. E2B's protocol has names for two signals. Any other signal is given
/// by its number.
fn signal_number(signal: &Value) -> Result<u8, Refusal> {
    match signal.as_str() {
        Some("SIGNAL_SIGTERM") => Ok(15),
        Some("SIGNAL_SIGKILL") => Ok(9),
        _ => signal
            .as_u64()
            .and_then(|number| number.try_into().ok())
            .ok_or_else(|| Refusal::invalid(format!("there is no signal {signal}"))),
    }
}

fn listed(Listed { pid, start }: &Listed) -> Value {
    let config =
        json!({ "cmd": start.argv.first(), "args": start.argv.get(1..), "envs": start.env, "cwd": start.workdir });
    json!({ "pid": pid, "tag": start.tag, "config": config })
}

fn events(following: Following, memory_bytes: u64) -> impl Stream<Item = Result<Value, Refusal>> {
    let started = json!({ "start": { "pid": following.pid } });
    let rest = stream::unfold(Some(following), move |following| async move {
        let mut following = following?;
        let [out, err] = if following.has_terminal { ["pty"; 2] } else { ["stdout", "stderr"] };
        let data = |stream: &str, bytes: &[u8]| Ok(json!({ "data": { stream: STANDARD.encode(bytes) } }));
        // Write Longshore's own notices into the command's output, because people and AI agents look there.
        let note = |text: &str| data(err, format!("longshore: {text}\n").as_bytes());
        let (events, goes_on) = match following.next().await {
            Ok(Output::Stdout(bytes)) => (vec![data(out, &bytes)], true),
            Ok(Output::Stderr(bytes)) => (vec![data(err, &bytes)], true),
            Ok(Output::Gap(bytes)) => {
                (vec![note(&format!("{bytes} bytes of output are missing here: nobody was reading them"))], true)
            }
            Ok(Output::Ended(Ended { timed_out: true, .. })) => (
                vec![Err(Refusal::new(
                    StatusCode::GATEWAY_TIMEOUT,
                    "the command has timed out, and was killed with all that it had started",
                ))],
                false,
            ),
            Ok(Output::Ended(ended)) => {
                let cause = ended.out_of_memory.then(|| memory_note(ended, memory_bytes));
                (cause.as_deref().map(note).into_iter().chain([Ok(end(ended, cause.clone()))]).collect(), false)
            }
            Err(error) => (vec![Err(error.into())], false),
        };
        Some((stream::iter(events), goes_on.then_some(following)))
    });
    stream::iter([Ok(started)]).chain(rest.flatten()).map(|event| event.map(|event| json!({ "event": event })))
}

fn memory_note(ended: Ended, asked_bytes: u64) -> String {
    let limit = LimitHit { limit: LimitKind::Memory, value: ended.memory_limit.unwrap_or(asked_bytes) };
    if ended.host_lacked_memory {
        format!("a process was killed because the host ran out of memory; the sandbox was below its limit `{limit}`")
    } else {
        format!("a process ran out of memory and was killed: the sandbox's limit is `{limit}`")
    }
}

/// The event for the end of a process. A process that a signal killed gets the exit code that a shell would report.
fn end(Ended { status, host_lacked_memory, .. }: Ended, cause: Option<String>) -> Value {
    let text = match status {
        Status::Code(code) => format!("exit status {code}"),
        Status::Signal(signal) => format!("signal: {signal}"),
    };
    let error = cause.or_else(|| (status != Status::Code(0)).then(|| text.clone()));
    let exited = matches!(status, Status::Code(_));
    let mut end = json!({ "exitCode": status.code(), "exited": exited, "status": text, "error": error });
    if host_lacked_memory {
        end["hostOutOfMemory"] = true.into();
    }
    json!({ "end": end })
}
