//! The parts of a run's state that are specific to a run that hosts a sandbox (P34).

use longshore_protocol::features::{KeptFiles, Sandbox};

use super::Run;

impl Run {
    /// Whether the run still needs the snapshot that its sandbox starts from. The snapshot needs no protection once the
    /// sandbox's container exists.
    pub(crate) fn awaits_kept_files(&self) -> bool {
        self.steps[0].attempts.iter().all(|attempt| attempt.started_at.is_none())
    }

    /// A step's sandbox settings, if it is a sandbox. A sandbox is the only step of its run.
    pub(crate) fn sandbox(&self, step: usize) -> Option<&Sandbox> {
        self.pipeline.steps.first().filter(|_| step == 0)?.spec.features.sandbox.as_deref()
    }

    pub(crate) fn kept_files(&self, step: usize) -> Option<&KeptFiles> {
        self.sandbox(step)?.files.as_ref()
    }
}
