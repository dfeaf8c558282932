//! Why an output of a step cannot be collected.

use longshore_engine::EngineError;

pub(super) enum Problem {
    /// The step did something wrong.
    Own(String),
    /// The step did not write one of its outputs.
    Missing(String),
    /// The files could not be read from the container, and nothing says why.
    Unexplained(String),
    /// The Engine, the disk or the store failed.
    Infra(String),
}

impl Problem {
    pub(super) fn of_engine(error: &EngineError) -> Self {
        let reason = error.to_string();
        if error.is_evidence_against_fleet() { Self::Infra(reason) } else { Self::Unexplained(reason) }
    }

    pub(super) fn is_own(&self) -> bool {
        matches!(self, Self::Own(_) | Self::Missing(_))
    }
}
