//! Connects this process's streams and signals to a command that runs elsewhere: in a debug session, or in a sandbox.

use std::io::{self, Read as _, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};

use longshore_protocol::debug::{DATA_BYTES_MAX, Data, DebugInput, DebugOutput, Terminal};
use longshore_protocol::process::blocking;
use tokio::signal::unix::SignalKind;
use tokio::sync::mpsc;

use crate::failure::{EXIT_CANCELLED, Failure};
use crate::render::sanitize::printable;
use crate::render::screen;
use crate::signals::catch;
use crate::terminal::{self, RawMode};

/// The exit codes that a shell reports for SIGHUP and SIGTERM.
const EXIT_HANGUP: u8 = 129;
const EXIT_TERMINATED: u8 = 143;

/// Forwards input, output and signals, and returns the exit code. The session ends when this function returns.
pub(super) async fn attend(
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
                // Read stdin on a detached thread, because a blocking read cannot be cancelled. The thread ends when
                // the process exits.
                std::thread::spawn(move || forward_stdin(&inputs, has_terminal));
            }
            // Write on another thread, so that signals are still handled while the output's reader is slow.
            DebugOutput::Stdout { data } => blocking(move || screen::print(&data.0)).await?,
            DebugOutput::Stderr { data } => drop(blocking(move || io::stderr().write_all(&data.0)).await),
            DebugOutput::Exit { code } => return Ok(code),
            DebugOutput::Failed { reason } => return Err(Failure::infra(printable(&reason))),
        }
    }
    Err(Failure::infra("the session was interrupted"))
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

/// Forwards signals to the remote command. If a signal ends the session instead, returns the exit code for this
/// process. SIGINT ends the session only if it cannot be forwarded.
async fn forward_signals(inputs: &mpsc::Sender<DebugInput>, is_ready: &AtomicBool) -> Result<u8, Failure> {
    let mut interrupt = catch(SignalKind::interrupt())?;
    let mut window = catch(SignalKind::window_change())?;
    let mut terminate = catch(SignalKind::terminate())?;
    let mut hangup = catch(SignalKind::hangup())?;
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
