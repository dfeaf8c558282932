//! P10: after a worker restarts, reconnects to the supervisors in the containers that its previous process created.

use std::sync::Arc;

use bollard::models::MountPoint;
use longshore_engine::{Adopted, ContainerName, EngineError};
use longshore_protocol::output::Offsets;
use longshore_supervisor::wire::KEY_FILE;
use tokio::sync::oneshot;

use super::create::OOM_SCORE_ADJ;
use super::errors::broken;
use super::files::Files;
use super::limits::limits_of;
use super::link::Opening;
use super::start::{Begun, MOUNTED_AT};
use super::supervisors::{ImageDefaults, Supervised, Supervisors};
use super::{routing, runtime};
use crate::containers::OOM_SCORE_OF_STEPS;

impl Supervisors {
    /// Takes over a step's container. `have` is how much of its command's output is on the worker's disk.
    pub(crate) async fn adopt(&self, container: &ContainerName, have: Offsets) -> Result<Adopted, EngineError> {
        // Wait until the Engine's setup has finished, which is when `exec_mode` returns. The setup removes the
        // unfinished snapshots of the worker's previous process, and could mistake a commit of this container for one
        // of them.
        self.exec_mode().await;
        let begun = self.begun()?;
        let name = container.as_str();
        let inspected = self.api.inspect(name).await?;
        self.resume_root(name, &inspected);
        if inspected.state.and_then(|state| state.running) != Some(true) {
            return Err(EngineError::Gone { name: name.to_owned() });
        }
        if !has_supervisor(begun, name, &inspected.mounts.unwrap_or_default()) {
            return Err(broken(name, "it has no supervisor of this worker"));
        }
        let image = self.api.inspect_image(&inspected.image.unwrap_or_default()).await?;
        let image = image.ok_or_else(|| broken(name, "the image that it was created from is gone"))?;
        let host = inspected.host_config.unwrap_or_default();
        let mut resources = limits_of(&host);
        if let Some(runtime) = self.runtime() {
            if host.runtime.as_deref() != Some(runtime) {
                return Err(broken(name, &format!("it does not run under {runtime}")));
            }
            // Refuse a container whose key file still exists, because its creation was interrupted. The worker deletes
            // that file only after checking that the Engine can see the files that the supervisor writes.
            if begun.files.dir(name).join(KEY_FILE).exists() {
                return Err(broken(name, "its creation was interrupted"));
            }
            resources = runtime::inner(resources);
        } else if host.oom_score_adj == Some(OOM_SCORE_OF_STEPS) {
            // Refuse a container that runs under an alternative runtime such as gVisor, which shows in the OOM score
            // that only `runtime::apply` sets. All processes of such a container share one pid on the host, so this
            // worker could not authenticate the supervisor by its pid.
            return Err(broken(name, "it runs under another runtime than this worker's"));
        }
        let (connected, adopted) = self.take_over(begun, name, have).await?;
        let image = Arc::new(ImageDefaults::of(image.config.as_ref()).without_caches(Some(&host)));
        let routing = Arc::new(routing::found_at(connected.pid).await.into());
        let supervised = Supervised { image, resources, routing, ..connected };
        self.containers().insert(name.to_owned(), supervised);
        Ok(adopted)
    }

    /// Reconnects to the supervisor of one of Longshore's helper containers, in which no command ever runs.
    pub(crate) async fn resume(&self, name: &str) -> Result<(), EngineError> {
        let begun = self.begun()?;
        let (supervised, adopted) = self.take_over(begun, name, Offsets::default()).await?;
        if !matches!(adopted, Adopted::Idle) {
            return Err(broken(name, "a command was started in it"));
        }
        // Learn from the existing container's settings whether the Engine can lower OOM scores. The worker normally
        // learns that from a failed start, but it starts no container here.
        let host = self.api.inspect(name).await?.host_config.unwrap_or_default();
        if host.oom_score_adj != Some(OOM_SCORE_ADJ) {
            self.leave_oom_score();
        }
        self.containers().insert(name.to_owned(), supervised);
        Ok(())
    }

    async fn take_over(&self, begun: &Begun, name: &str, have: Offsets) -> Result<(Supervised, Adopted), EngineError> {
        // Close any connection that this process already has to the container's supervisor.
        self.containers().remove(name);
        let listener = begun.listen(name, Files::listen).await?;
        let (answer, adopted) = oneshot::channel();
        let connected = self.connect(begun, name, listener, Opening::Adopt(have, answer)).await?;
        let adopted = connected.link.answer(adopted).await?;
        Ok((connected, adopted))
    }
}

/// Whether a container's mounts show that it runs a supervisor of this worker.
fn has_supervisor(begun: &Begun, name: &str, mounts: &[MountPoint]) -> bool {
    let dir = begun.files.dir(name).display().to_string();
    mounts
        .iter()
        .any(|mount| mount.destination.as_deref() == Some(MOUNTED_AT) && mount.source.as_deref() == Some(dir.as_str()))
}
