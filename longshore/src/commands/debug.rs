//! `longshore debug RUN STEP`: a shell among the files of a step. The exit code is the shell's.

use std::io::{self, Read as _, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};

use longshore_protocol::debug::{
    BATCH_MAX, DATA_BYTES_MAX, Data, DebugInput, DebugOrder, DebugOutput, DebugRequest, Terminal,
};
use longshore_protocol::process::blocking;
use tokio::signal::unix::SignalKind;
use tokio::sync::mpsc;

use super::row_name::{find_row, require_one};
use super::step_name::find_step;
use crate::cli::DebugArgs;
use crate::embedded::{self, find_engine};
use crate::failure::{EXIT_CANCELLED, Failure};
use crate::render::sanitize::printable;
use crate::render::screen;
use crate::runs::{self, Runs};
use crate::signals::catch;
use crate::terminal::{self, RawMode};

/// As a shell reports SIGHUP and SIGTERM.
const EXIT_HANGUP: u8 = 129;
const EXIT_TERMINATED: u8 = 143;

pub(super) async fn run(args: DebugArgs) -> Result<u8, Failure> {
    let (runs, run) = runs::find(&args.remote, &args.run).await?;
    let client = runs.client(run)?;
    let view = client.run(run).await?;
    let row = find_row(&client, &view, Some(&args.step), &args.row).await?;
    let step = row.as_ref().map_or_else(|| find_step(&args.step, &view), Ok)?;
    require_one(step, "files")?;
    let request = DebugRequest { command: args.command, terminal: terminal::find(), no_rebuild: args.no_rebuild };
    let ((inputs, to_send), (received, outputs)) = (mpsc::channel(BATCH_MAX), mpsc::channel(BATCH_MAX));
    let attending = attend(request.terminal.is_some(), inputs, outputs);
    let session = async {
        match &runs {
            Runs::OnFleet(client) => Ok(client.debug((run, &step.step), &request, to_send, received).await?),
            Runs::OnThisMachine(state) => {
                drop(state.up().lock_for(run).await?);
                let lineage = longshore_coordinator::past_lineage(&state.history().store_file(run), run, step).await;
                let lineage =
                    lineage.map_err(|reason| Failure::infra(format!("run {run} cannot be read: {reason}")))?;
                let order = DebugOrder { request: request.clone(), lineage };
                embedded::debug(state, find_engine(args.docker.as_deref()).await?, order, to_send, received).await
            }
        }
    };
    let (code, session) = tokio::join!(attending, session);
    session.and(code)
}

/// Connects this process's streams and signals to a session. When it returns, the session ends.
async fn attend(
    has_terminal: bool,
    inputs: mpsc::Sender<DebugInput>,
    outputs: mpsc::Receiver<DebugOutput>,
) -> Result<u8, Failure> {
    let is_ready = AtomicBool::new(false);
    tokio::select! {
        biased;
        code = forward_signals(&inputs, &is_ready) => code,
        code = show(has_terminal, &inputs, outputs, &is_ready) => code,
    }
}

async fn show(
    has_terminal: bool,
    inputs: &mpsc::Sender<DebugInput>,
    mut outputs: mpsc::Receiver<DebugOutput>,
    is_ready: &AtomicBool,
) -> Result<u8, Failure> {
    let mut _raw = None;
    while let Some(output) = outputs.recv().await {
        match output {
            DebugOutput::Opened { .. } => {}
            DebugOutput::Note { text } => screen::note(&format!("longshore: {}", printable(&text))),
            DebugOutput::Ready => {
                _raw = has_terminal.then(RawMode::enter).transpose()?;
                is_ready.store(true, Ordering::Relaxed);
                resize(inputs);
                let inputs = inputs.clone();
                // A read of stdin cannot be cancelled: the thread ends with the process.
                std::thread::spawn(move || forward_stdin(&inputs, has_terminal));
            }
            // On another thread, so that signals are handled while a reader is slow.
            DebugOutput::Stdout { data } => blocking(move || screen::print(&data.0)).await?,
            DebugOutput::Stderr { data } => drop(blocking(move || io::stderr().write_all(&data.0)).await),
            DebugOutput::Exit { code } => return Ok(code),
            DebugOutput::Failed { reason } => return Err(Failure::infra(printable(&reason))),
        }
    }
    Err(Failure::infra("the session broke off"))
}

fn forward_stdin(inputs: &mpsc::Sender<DebugInput>, has_terminal: bool) {
    let mut buffer = vec![0; DATA_BYTES_MAX];
    while let Ok(read @ 1..) = io::stdin().read(&mut buffer) {
        if inputs.blocking_send(DebugInput::Stdin { data: Data(buffer[..read].to_vec()) }).is_err() {
            return;
        }
    }
    if !has_terminal {
        let _ = inputs.blocking_send(DebugInput::StdinEnd);
    }
}

/// Returns an exit code when a signal ends the session. SIGINT does that too if the command cannot get it.
async fn forward_signals(inputs: &mpsc::Sender<DebugInput>, is_ready: &AtomicBool) -> Result<u8, Failure> {
    let (mut interrupt, mut window) = (catch(SignalKind::interrupt())?, catch(SignalKind::window_change())?);
    let (mut terminate, mut hangup) = (catch(SignalKind::terminate())?, catch(SignalKind::hangup())?);
    loop {
        tokio::select! {
            _ = terminate.recv() => return Ok(EXIT_TERMINATED),
            _ = hangup.recv() => return Ok(EXIT_HANGUP),
            _ = window.recv() => if is_ready.load(Ordering::Relaxed) {
                resize(inputs);
            },
            _ = interrupt.recv() => if !is_ready.load(Ordering::Relaxed) || inputs.try_send(DebugInput::Interrupt).is_err() {
                return Ok(EXIT_CANCELLED);
            },
        }
    }
}

fn resize(inputs: &mpsc::Sender<DebugInput>) {
    if let Some(Terminal { size, .. }) = terminal::find() {
        let _ = inputs.try_send(DebugInput::Resize(size));
    }
}
