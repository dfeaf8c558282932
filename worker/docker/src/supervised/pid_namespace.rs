//! A namespace for processes that the worker has no other way to end. Its process 1 is a [`helper`], and the kernel
//! kills all processes of the namespace when that one exits.

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::{EngineError, ExecMode};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::helper::{self, Role};
use super::supervisors::Supervisors;

/// How long a stopping worker waits for the helpers' removal, which usually takes a fraction of a second.
const REMOVAL: Duration = Duration::from_secs(10);

/// The namespace ends when this value is dropped, and when the worker is killed.
pub(crate) struct PidNamespace {
    pid: i32,
    alive: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl PidNamespace {
    /// The namespace's file on the Engine's host.
    pub(crate) fn path(&self) -> String {
        format!("/proc/{}/ns/pid", self.pid)
    }

    /// Ends the namespace, and waits until its container is removed.
    pub(crate) async fn end(self) {
        drop(self.alive);
        drop(self.task.await);
    }
}

impl Supervisors {
    /// Returns `None` if the Engine cannot run the helper, or if it is rootless. When a container in a shared namespace
    /// ends, the runtime finds and kills its background processes through its cgroup, and a rootless one may have none.
    pub(crate) async fn pid_namespace(&self) -> Result<Option<PidNamespace>, EngineError> {
        let is_rootless = self.api.info().await?.security_options.iter().flatten().any(|it| it == "name=rootless");
        if is_rootless || self.exec_mode().await != ExecMode::Supervised {
            return Ok(None);
        }
        let (api, files) = (self.api.clone(), Arc::clone(&self.begun()?.files));
        let name = Role::Init.name(&api);
        let (answer, started) = oneshot::channel();
        let (alive, dropped) = oneshot::channel();
        // A task of its own removes the container even if the caller is cancelled.
        let task = self.pid_namespaces.spawn(async move {
            let running = helper::start(&api, &files, &name, Role::Init).await;
            if let Err(error) = &running {
                tracing::warn!(container = name, %error, "a helper does not start, so this build cannot be cancelled");
            }
            let _ = answer.send(running.as_ref().ok().map(|running| running.pid)); // the caller may be gone
            let _ = dropped.await; // nothing is ever sent
            drop(running);
            helper::remove(&api, &files, name).await;
        });
        Ok(started.await.ok().flatten().map(|pid| PidNamespace { pid, alive, task }))
    }

    /// Waits until the containers of the namespaces that were dropped are removed.
    pub(super) async fn end_pid_namespaces(&self) {
        self.pid_namespaces.close();
        if tokio::time::timeout(REMOVAL, self.pid_namespaces.wait()).await.is_err() {
            tracing::warn!("the helper container of a build was not removed");
        }
    }
}
