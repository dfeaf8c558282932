//! A namespace for processes that the worker has no other way to end. Its process 1 is a [`helper`], and the kernel
//! kills all processes of the namespace when that one exits.

use std::sync::Arc;

use longshore_engine::{EngineError, ExecMode};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::errors::broken;
use super::helper::{self, Role};
use super::supervisors::Supervisors;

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
    /// Returns `None` if the worker cannot run its own programs in the Engine's containers, or if the Engine is
    /// rootless. A runtime finds what a container has left in a shared namespace by its cgroup, which a rootless one may
    /// lack. A container's background processes would then outlive it.
    pub(crate) async fn pid_namespace(&self) -> Result<Option<PidNamespace>, EngineError> {
        let is_rootless = self.api.info().await?.security_options.iter().flatten().any(|it| it == "name=rootless");
        if is_rootless || self.exec_mode().await != ExecMode::Supervised {
            return Ok(None);
        }
        let (api, files) = (self.api.clone(), Arc::clone(&self.begun()?.files));
        let name = Role::Init.name(&api);
        let lost = broken(&name, "its start was cancelled");
        let (answer, started) = oneshot::channel();
        let (alive, dropped) = oneshot::channel();
        // A task of its own removes the container even if the caller is cancelled.
        let task = tokio::spawn(async move {
            let running = helper::start(&api, &files, &name, Role::Init).await;
            drop(answer.send(running.as_ref().map(|running| running.pid).map_err(EngineError::clone)));
            let _ = dropped.await; // nothing is ever sent
            drop(running);
            helper::remove(&api, &files, name).await;
        });
        Ok(Some(PidNamespace { pid: started.await.map_err(|_| lost)??, alive, task }))
    }
}
