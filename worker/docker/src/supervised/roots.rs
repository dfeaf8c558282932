//! Gives containers roots of the worker's own, which a [reset](super::reset) replaces
//! (`docs/internals/decisions/siblings.md`). A [helper](super::helper), the *mounter*, keeps their files in a volume.

use std::collections::HashSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use bollard::models::{ContainerCreateBody, Mount, MountType, MountVolumeOptions};
use longshore_engine::EngineError;
use longshore_protocol::WorkerId;
use longshore_protocol::process::blocking;
use longshore_protocol::reuse::ContainerUse;
use longshore_supervisor::overlay::{LayerStore, Overlay, ROOTS, RootOrder, viewer};
use longshore_supervisor::wire::{MOUNTED_AT, ROOTS_AT};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::errors::{broken, disk};
use super::helper::{Helper, Role};
use super::layers;
use super::supervisors::Supervisors;
use crate::api::Api;
use crate::containers::names_of;

/// A worker's volume has this prefix and the worker's id.
const VOLUME: &str = "longshore-roots-";

/// The file in the worker's directory that keeps [`State::home`] for the worker's next process.
const HOME_FILE: &str = "layers-home";

/// How long no container gets a root after a failure, which has cost a container. If roots have worked before, the
/// cause was probably a passing fault.
const PAUSE: Duration = Duration::from_mins(10);
const PAUSE_IF_IT_HAS_WORKED: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Roots {
    pub(super) mounter: Helper,
    state: Mutex<State>,
    /// Held during a sweep. So no sweep deletes the files of a container that has taken the name of a removed one.
    sweeping: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    /// The containers whose files must stay. INVARIANT: has a container from before it has files until it is removed.
    containers: HashSet<String>,
    /// The directory of the Engine's layers, once a container has got a root.
    home: Option<PathBuf>,
    paused_until: Option<Instant>,
    /// Whether the volume may have files of removed containers.
    is_sweep_due: bool,
}

impl Supervisors {
    /// Keeps the files of the containers that the worker's previous process has left.
    pub(crate) async fn resume_roots(&self, dir: &Path) -> Result<(), EngineError> {
        if !self.remove_unused_roots().await {
            let users = self.api.list_containers(Some(("volume", &format!("{VOLUME}{}", self.api.worker())))).await?;
            // The previous mounter may still be ending.
            let names = users.iter().flat_map(names_of).filter(|name| name.rsplit('.').next() != Some("mount"));
            let home = tokio::fs::read_to_string(dir.join(HOME_FILE)).await.ok().map(PathBuf::from);
            let mut state = self.roots.state.lock();
            state.containers.extend(names.map(str::to_owned));
            state.home = home;
        }
        Ok(())
    }

    /// Whether it is worth creating a container for [`give_root`](Self::give_root).
    pub(crate) fn may_give_roots(&self) -> Result<(), ContainerUse> {
        if self.runtime().is_some() {
            Err(ContainerUse::Runtime)
        } else if self.roots.mounter.has_failed()
            || self.roots.state.lock().paused_until.is_some_and(|until| Instant::now() < until)
        {
            Err(ContainerUse::NoLayers)
        } else {
            Ok(())
        }
    }

    /// Prepares the creation of a container for [`give_root`](Self::give_root). The container mounts the volume, so
    /// that the Engine prunes the volume neither after the mounter's end nor after the container's. Its supervisor
    /// starts no command until the mounter has taken that mount away.
    pub(crate) async fn plan_root(&self, container: &str, body: &mut ContainerCreateBody) -> Result<(), EngineError> {
        let mount_point =
            self.begun()?.files.dir(container).join(ROOTS_AT.trim_start_matches(MOUNTED_AT).trim_matches('/'));
        blocking(|| fs::create_dir_all(mount_point)).await.map_err(|error| disk(container, &error))?;
        let mount = Mount { read_only: Some(true), ..volume_at(self.api.worker(), ROOTS_AT) };
        body.host_config.get_or_insert_default().mounts.get_or_insert_default().push(mount);
        Ok(())
    }

    /// Gives a new container its first root. After an error, the container must be removed.
    pub(crate) async fn give_root(&self, container: &str) -> io::Result<()> {
        self.roots.state.lock().containers.insert(container.to_owned());
        let opened = self.open_root(container).await;
        let mut state = self.roots.state.lock();
        if opened.is_err() {
            let pause = if state.home.is_some() { PAUSE_IF_IT_HAS_WORKED } else { PAUSE };
            state.paused_until = Some(Instant::now() + pause);
        }
        state.home = Some(opened?);
        Ok(())
    }

    /// Returns the directory of the Engine's layers.
    async fn open_root(&self, container: &str) -> io::Result<PathBuf> {
        let begun = self.begun().map_err(io::Error::other)?;
        let supervised = self.connected(container).map_err(io::Error::other)?;
        let own = begun.files.dir(container);
        let name = container.to_owned();
        let describe = move || -> io::Result<_> {
            let overlay = Overlay::of(supervised.pid, supervised.layer.as_deref())?;
            let own = fs::metadata(own)?;
            Ok(RootOrder { container: name, pid: supervised.pid, identity: (own.dev(), own.ino()), overlay })
        };
        let order = blocking(describe).await?;
        let home = order.overlay.home().to_owned();
        let mut root = self.roots.mounter.claim(&self.api, begun, Role::Mounter(&home), viewer::claim_root).await?;
        let root = blocking(move || root.open(&order).map(|()| root)).await?;
        if self.roots.state.lock().home.as_ref() != Some(&home) {
            tokio::fs::write(begun.duty.dir.join(HOME_FILE), home.as_os_str().as_encoded_bytes()).await?;
        }
        if let Some(supervised) = self.containers().get_mut(container) {
            supervised.root = Some(Arc::new(Mutex::new(root)));
        }
        Ok(home)
    }

    /// Makes one call to the files in the volume.
    pub(crate) async fn in_roots<T: Send + 'static>(
        &self,
        call: impl FnOnce(LayerStore) -> io::Result<T> + Send + 'static,
    ) -> Result<T, EngineError> {
        let home = self.roots.state.lock().home.clone();
        let home = home.ok_or_else(|| broken("the mounter", "no container has got a root"))?;
        let store = self.roots.mounter.claim(&self.api, self.begun()?, Role::Mounter(&home), viewer::claim_store);
        layers::ask(Box::pin(store).await, Path::new(ROOTS), call).await
    }

    /// Deletes the files of a removed container, and whatever a crash has left in the volume. After a failure, the
    /// removal of any container tries again.
    pub(crate) async fn remove_roots(&self, container: &str) {
        let is_due = {
            let mut state = self.roots.state.lock();
            state.containers.remove(container) | std::mem::take(&mut state.is_sweep_due)
        };
        if is_due
            && let Err(error) = Box::pin(self.sweep_roots()).await
            && !self.remove_unused_roots().await
        {
            tracing::debug!(%error, "cannot delete the roots of removed containers yet");
            self.roots.state.lock().is_sweep_due = true;
        }
    }

    async fn sweep_roots(&self) -> Result<(), EngineError> {
        let _only_one = self.roots.sweeping.lock().await;
        for container in self.in_roots(LayerStore::list_roots).await? {
            if !self.roots.state.lock().containers.contains(&container) {
                self.in_roots(|store| store.remove_roots(container)).await?;
            }
        }
        Ok(())
    }

    /// Removes the volume, unless the mounter or a step's container has it. Returns whether it is gone.
    pub(super) async fn remove_unused_roots(&self) -> bool {
        let removed = self.api.remove_volume(&format!("{VOLUME}{}", self.api.worker())).await;
        removed.inspect_err(|error| tracing::debug!(%error, "the volume of roots stays")).is_ok()
    }
}

/// Removes the volumes of dead workers, unless a container still has one.
pub(crate) async fn remove_dead_roots(api: &Api, is_dead: impl Fn(&WorkerId) -> bool) -> Result<(), EngineError> {
    for volume in api.list_volumes(VOLUME).await? {
        let worker = volume.name.strip_prefix(VOLUME).and_then(|worker| worker.parse().ok());
        if worker.as_ref().is_some_and(&is_dead) {
            match api.remove_volume(&volume.name).await {
                Err(EngineError::Refused { status: 409, .. }) => {}
                removed => removed?,
            }
        }
    }
    Ok(())
}

/// The Engine creates the volume if it is missing.
pub(super) fn volume_at(worker: &str, target: &str) -> Mount {
    Mount {
        typ: Some(MountType::VOLUME),
        source: Some(format!("{VOLUME}{worker}")),
        target: Some(target.to_owned()),
        volume_options: Some(MountVolumeOptions { no_copy: Some(true), ..Default::default() }),
        ..Default::default()
    }
}
