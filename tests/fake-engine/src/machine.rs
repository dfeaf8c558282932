//! Runs commands and the supervisors' timers, whatever happens to the worker that started them.

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::{CommandSpec, ContainerName, Exit, ExitStatus, Hit, StepFile, WorkerSetup};
use longshore_protocol::WorkerId;
use longshore_protocol::event::Usage;
use tokio::runtime::Handle;

use crate::engine::FakeEngine;
use crate::files::{Files, Node, lock};
use crate::process::{Ended, Process};
use crate::run::{EndOnDrop, Run};
use crate::state::gone;

/// The resource usage that every command reports. It is not zero, so that a test notices if it gets lost.
const USAGE: Usage = Usage { user_ms: 1, system_ms: 1, max_rss_bytes: 1024 * 1024, peak_memory_bytes: None };

impl FakeEngine {
    pub(crate) fn machine(&self) -> Handle {
        self.machine.clone().unwrap_or_else(Handle::current)
    }

    /// Runs a command on the machine, whatever happens to the worker.
    pub(crate) fn run_command(&self, name: &ContainerName, command: &CommandSpec, run: &Arc<Run>, process: Process) {
        let ends = EndOnDrop(Arc::clone(run));
        let engine = self.clone();
        let name = name.clone();
        let limit = command.limit;
        self.machine().spawn(async move {
            let run = Arc::clone(&ends.0);
            let direct = process.is_init();
            let ran = async {
                tokio::select! {
                    biased;
                    () = run_to_end(&run, process) => {}
                    () = run.keep_lease() => {}
                }
            };
            if direct {
                ran.await;
            } else if tokio::time::timeout(limit, ran).await.is_err() {
                // P17: the supervisor kills the command, and ends.
                let status = ExitStatus::Signal(9);
                let ran = Some(run.ran());
                let usage = Some(USAGE);
                let hit = Hit::default();
                run.end(Ok(Exit {
                    status,
                    oom_killed: false,
                    ran,
                    usage,
                    out_of_lease: false,
                    wrote_summary: false,
                    hit,
                }));
                engine.kill(&name);
            }
            engine.lock().release(&name);
        });
    }

    /// P17: the containers of a dead worker end after this time, unless its next incarnation adopts them.
    fn orphan(&self, worker: WorkerId, incarnation: u64, orphan: Duration) {
        let engine = self.clone();
        self.machine().spawn(async move {
            tokio::time::sleep(orphan).await;
            let state = &mut *engine.lock();
            for (name, container) in &mut state.containers {
                if name.owner() == worker && container.incarnation == incarnation && !container.direct {
                    container.die(gone(name));
                }
            }
        });
    }

    /// Notices when the runtime of this worker ends.
    pub(crate) fn watch_worker(&self, duty: &WorkerSetup, incarnation: u64) {
        let engine = self.clone();
        let worker = duty.worker.clone();
        let life = WorkerLife { engine, worker, incarnation, orphan: duty.orphan };
        longshore_protocol::process::spawn(async move {
            let _life = life;
            std::future::pending::<()>().await;
        });
    }
}

/// Dropped when a worker's runtime ends.
struct WorkerLife {
    engine: FakeEngine,
    worker: WorkerId,
    incarnation: u64,
    orphan: Duration,
}

impl Drop for WorkerLife {
    fn drop(&mut self) {
        self.engine.orphan(self.worker.clone(), self.incarnation, self.orphan);
    }
}

pub(crate) async fn run_to_end(run: &Run, process: Process) {
    let direct = process.is_init();
    let files = Arc::clone(&process.files);
    let (ended, oom_killed) = process.run().await;
    let summary = Files::resolve("", StepFile::Summary.path(true));
    let wrote_summary = matches!(lock(&files).get(&summary), Some(Node::File(content)) if !content.is_empty());
    let status = match ended {
        Ended::Exited(code) => ExitStatus::Code(code),
        // Without a supervisor there is only the exit code that a shell would give.
        Ended::Signaled(signal) if direct => ExitStatus::Code(128 + signal),
        Ended::Signaled(signal) => ExitStatus::Signal(signal),
    };
    run.end(Ok(Exit {
        status,
        oom_killed,
        ran: (!direct).then(|| run.ran()),
        usage: (!direct).then_some(USAGE),
        out_of_lease: run.is_out_of_lease(),
        wrote_summary,
        hit: Hit { memory: oom_killed, ..Hit::default() },
    }));
}
