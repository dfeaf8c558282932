//! Runs a debug session's container as a sandbox (P34): what the user sends becomes
//! [calls](longshore_supervisor::calls) to its supervisor.

use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::StreamExt as _;
use longshore_engine::{Calls, CommandSpec, ContainerName, Engine, Running, read_frame};
use longshore_protocol::debug::{DebugInput, DebugOutput, Terminal, TerminalSize};
use longshore_protocol::link::Socket;
use longshore_protocol::output::Stream;
use longshore_supervisor::calls::{self, Call, Kind, Reply, Settings, Size, Start, Which};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc;

use super::user::{Failed, User};

/// The key of the only process that a session starts.
const KEY: u64 = 1;

const SIGINT: u8 = 2;

/// Starts the container as a sandbox, and runs the user's `argv` in it. Returns the exit code of `argv`.
pub(super) async fn run<E: Engine>(
    engine: &E,
    container: &ContainerName,
    own: CommandSpec,
    argv: Vec<String>,
    terminal: Option<&Terminal>,
    user: &User,
    inputs: mpsc::Receiver<DebugInput>,
) -> Result<u8, Failed> {
    let mut calls = engine.calls(container).await?;
    let Running { exit, output: _output, spooled: _spooled } = engine.start(container, &own).await?;
    let env = terminal.iter().map(|terminal| ("TERM".to_owned(), terminal.name.clone())).collect();
    let terminal = terminal.map(|terminal| size(terminal.size));
    // Start the command as a step's script would, so that `PWD` is set and scripts without `#!` work.
    let argv = ["/bin/sh", "-c", "exec \"$@\"", "sh"].map(str::to_owned).into_iter().chain(argv).collect();
    let start = Start { key: KEY, argv, env, input: true, terminal, as_step: true, ..Start::default() };
    let for_ms = u64::try_from(own.limit.as_millis()).unwrap_or(u64::MAX);
    let ended = || Failed("the session's container has ended: it has hit a limit, or was removed".to_owned());
    let served = async {
        let live = Call::Live { for_ms, pauses: false, settings: Settings::default() };
        ask(&mut calls, &live).await.map_err(|_| ended())?;
        let (reply, following) = ask(&mut calls, &Call::Start(start)).await.map_err(|_| ended())?;
        if let Reply::Failed(failure) = reply {
            return Err(Failed(format!("the session's shell cannot be started: {failure}")));
        }
        user.send(DebugOutput::Ready).await;
        tokio::select! {
            biased;
            code = show(following, user) => code.map_err(|_| ended()),
            never = forward(&mut calls, inputs) => never,
        }
    };
    user.waits_for(async {
        tokio::select! {
            biased;
            code = served => code,
            _ = exit => Err(ended()),
        }
    })
    .await
}

/// Sends a call, and returns the first reply together with the connection.
async fn ask(calls: &mut Calls, call: &Call) -> io::Result<(Reply, Box<dyn Socket>)> {
    let mut socket = calls.next().await.ok_or(io::ErrorKind::NotConnected)??;
    let mut frame = Vec::new();
    calls::message(call, &mut frame);
    socket.write_all(&frame).await?;
    Ok((serde_json::from_slice(&read_frame(&mut socket).await?.1)?, socket))
}

async fn show(mut following: Box<dyn Socket>, user: &User) -> io::Result<u8> {
    loop {
        match read_frame(&mut following).await? {
            (Kind::Data, bytes) => user.print(Stream::Stdout, &bytes).await,
            (Kind::Stderr, bytes) => user.print(Stream::Stderr, &bytes).await,
            (Kind::Message, json) => match serde_json::from_slice(&json)? {
                Reply::Ended(ended) => return Ok(ended.status.code()),
                _ => return Err(io::ErrorKind::InvalidData.into()),
            },
        }
    }
}

/// Forwards the user's input, and never returns. Writing input fails when the command has ended or closed its input,
/// which the user can tell from the output.
async fn forward<Never>(calls: &mut Calls, mut inputs: mpsc::Receiver<DebugInput>) -> Never {
    while let Some(input) = inputs.recv().await {
        let process = Which::Key(KEY);
        let call = match input {
            DebugInput::Stdin { data } => Call::Input { process, data: STANDARD.encode(data.0) },
            DebugInput::StdinEnd => Call::CloseInput(process),
            DebugInput::Resize(new) => Call::Resize(process, size(new)),
            DebugInput::Interrupt => Call::Signal(process, SIGINT),
        };
        drop(ask(calls, &call).await);
    }
    std::future::pending().await
}

fn size(TerminalSize { rows, columns }: TerminalSize) -> Size {
    Size { rows, columns }
}
