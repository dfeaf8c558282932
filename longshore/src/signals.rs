//! Handles Ctrl-C and the other termination signals.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::failure::Failure;

/// Listens for SIGINT, SIGTERM and SIGHUP, and treats each of them as a request to stop.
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

    /// The number of signals that [`next`](Self::next) has received so far.
    pub(crate) fn received(&self) -> u32 {
        self.received
    }
}

/// Installs a handler for a signal, which then no longer ends the process by itself.
pub(crate) fn catch(kind: SignalKind) -> Result<Signal, Failure> {
    signal(kind).map_err(|error| Failure::infra(format!("cannot handle signals: {error}")))
}
