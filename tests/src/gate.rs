//! A gate blocks a step until the test lets it continue. This works only if the test can see the Docker Engine's
//! processes.

use std::time::Duration;

use crate::host::processes_with;
use crate::run::Run;
use crate::wait::poll;

/// A shell command that waits for [`Run::open_gate`]. It uses a file in memory, so the file is in no snapshot, and the
/// gate works on a full disk.
pub const GATE: &str = "until rm /dev/shm/gate 2>/dev/null; do sleep 0.1; done";

impl Run<'_> {
    /// Waits until a step's command runs, and lets it pass its [`GATE`].
    pub async fn open_gate(&self, step: &str) {
        let variables = [format!("LONGSHORE_RUN={}", self.id), format!("LONGSHORE_STEP={step}")];
        let open = |pid: &u32| std::fs::write(format!("/proc/{pid}/root/dev/shm/gate"), "").is_ok();
        let opened = poll(Duration::from_millis(100), || async { processes_with(&variables).iter().any(open) }).await;
        assert!(opened, "{step} has no process: {:#?}", self.view().await);
    }
}
