//! Sums up a worker's flags in the one word that lists of workers show.

use serde::Serialize;

use super::WorkerView;

/// Whether a worker takes steps. The states that need an operator are sorted first. Workers that are gone come last,
/// because a fleet that scales has many of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum WorkerState {
    /// The API refuses the worker's token.
    TokenRefused,
    /// The disk of the worker's Engine is nearly full.
    DiskFull,
    /// An operator has drained the worker, and it still has steps or sandboxes.
    Draining,
    /// An operator has drained the worker, and it runs nothing.
    Drained,
    /// The worker takes steps.
    Alive,
    /// The worker's lease has ended without a word from the worker.
    Lost,
    /// The worker was told to stop, and has ended cleanly.
    Left,
}

impl WorkerView {
    /// The worker's state.
    pub fn state(&self) -> WorkerState {
        match self {
            Self { left: true, .. } => WorkerState::Left,
            Self { alive: false, .. } => WorkerState::Lost,
            Self { token_refused: true, .. } => WorkerState::TokenRefused,
            Self { disk_full: true, .. } => WorkerState::DiskFull,
            Self { draining: true, running: None | Some(0), sandboxes: None, .. } => WorkerState::Drained,
            Self { draining: true, .. } => WorkerState::Draining,
            Self { .. } => WorkerState::Alive,
        }
    }

    /// Whether the worker's process is running, as far as the coordinator knows.
    pub fn is_present(&self) -> bool {
        !matches!(self.state(), WorkerState::Lost | WorkerState::Left)
    }
}
