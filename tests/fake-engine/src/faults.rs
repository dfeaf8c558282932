//! The faults that a test has asked for.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use longshore_engine::EngineError;
use longshore_protocol::process::watch;

use crate::sandboxes::script::Script;

/// The pending faults, keyed by the method's name in [`Engine`](longshore_engine::Engine).
#[derive(Debug, Default)]
pub(crate) struct Faults {
    pub(crate) errors: HashMap<&'static str, VecDeque<EngineError>>,
    pub(crate) unfit: VecDeque<String>,
    /// How many more calls of `read_layers` give damaged layers.
    pub(crate) damaged_reads: u32,
    pub(crate) calls: HashMap<&'static str, u64>,
    pub(crate) holds: HashMap<&'static str, Gate>,
    pub(crate) durations: HashMap<&'static str, Duration>,
    pub(crate) script: Script,
}

impl Faults {
    pub(crate) fn next_error(&mut self, operation: &str) -> Option<EngineError> {
        self.errors.get_mut(operation).and_then(VecDeque::pop_front)
    }
}

/// Counts the calls that wait, and lets them pass.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gate {
    pub(crate) arrived: watch::Sender<u64>,
    pub(crate) open: watch::Sender<bool>,
}

impl Gate {
    pub(crate) async fn pass(&self) {
        self.arrived.send_modify(|arrived| *arrived += 1);
        // The channel cannot be closed, because `self` holds the sender.
        let _ = self.open.subscribe().wait_for(|open| *open).await;
    }
}
