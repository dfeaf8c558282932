//! Handles Ctrl-C and the other termination signals.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::failure::Failure;

/// SIGINT, SIGTERM and SIGHUP: all ask the process to end.
#[derive(Debug)]
pub(crate) struct Interrupts {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
    received: u32,
}

impl Interrupts {
    /// Installs handlers for the three signals, which then no longer end the process by themselves.
    pub(crate) fn catch() -> Result<Self, Failure> {
        Ok(Self {
            interrupt: catch(SignalKind::interrupt())?,
            terminate: catch(SignalKind::terminate())?,
            hangup: catch(SignalKind::hangup())?,
            received: 0,
        })
    }

    /// Waits for the next signal. Cancel-safe.
    pub(crate) async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.hangup.recv() => {}
        }
        self.received += 1;
    }

    /// How many signals [`next`](Self::next) has returned for.
    pub(crate) fn received(&self) -> u32 {
        self.received
    }
}

/// Installs a handler for a signal, which then no longer ends the process by itself.
pub(crate) fn catch(kind: SignalKind) -> Result<Signal, Failure> {
    signal(kind).map_err(|error| Failure::infra(format!("cannot handle signals: {error}")))
}
