//! Why an output of a step cannot be collected.

pub(super) enum Problem {
    /// The step did something wrong.
    Own(String),
    /// The step did not write one of its outputs.
    Missing(String),
    /// The step wrote values that cannot be used.
    Values(String),
    /// The Engine, the disk or the store failed.
    Infra(String),
}

impl Problem {
    pub(super) fn infra(error: impl std::error::Error) -> Self {
        Self::Infra(error.to_string())
    }

    pub(super) fn is_own(&self) -> bool {
        matches!(self, Self::Own(_) | Self::Missing(_) | Self::Values(_))
    }
}
