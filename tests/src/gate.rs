//! Holds a step until its test is ready. Works where the test sees the Engine's processes.

use std::time::Duration;

use crate::host::processes_with;
use crate::run::Run;
use crate::wait::poll;

/// A line of shell that waits for [`Run::open_gate`]. Its file is in memory: no snapshot has it, and the disk may be full.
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
