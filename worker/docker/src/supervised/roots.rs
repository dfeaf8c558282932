//! Gives containers roots of the worker's own (`docs/internals/decisions/roots.md`), by the [mounter](super::mounter).

use std::collections::{HashMap, HashSet};
use std::io::Cursor;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use bollard::models::{ContainerCreateBody, ContainerInspectResponse, Mount, SystemInfo};
use longshore_engine::{Commands as _, ContainerName, EngineError, ErrorClass, SnapshotWay};
use longshore_protocol::process::blocking;
use longshore_protocol::reuse::ContainerUse;
use longshore_supervisor::overlay::{Base, Ground, LayerStore, MountPoints, Overlay, Root, RootOrder, gofer, helper};
use longshore_supervisor::wire::{EnterRoot, MOUNTED_AT, ROOTS_AT};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::errors::{broken, disk};
use super::helper::{STORE_VOLUME, store_at};
use super::link::Request;
use super::mounter::failed;
use super::runtime;
use super::supervisors::Supervisors;
use crate::api::{BOOT_ID, errors};
use crate::containers::{has_own_root, unprivileged};
use crate::direct::directories_of_root;

/// How long no container gets a root after a failure, which has cost a container, unless roots have worked before.
const PAUSE: Duration = Duration::from_mins(10);

/// The pause between two syncs while a layer is written. A child step then waits only for what was written last.
const SYNC_EVERY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Roots {
    state: Mutex<State>,
    /// Held by the task that syncs the disk. One does so for all containers, because they share the file system.
    syncing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    /// The containers that have a root of their own, by name, until they are removed.
    containers: HashMap<String, Rooted>,
    /// The containers that have the Engine's root because they failed to get their own.
    fallbacks: HashSet<String>,
    has_worked: bool,
    /// Whether the Engine's settings show that no trial would pass.
    is_unfit: bool,
    failed_at: Option<Instant>,
}

/// A container that has a root of its own.
#[derive(Clone, Default)]
pub(crate) struct Rooted {
    /// The container's id, which is that of its holder in the store.
    pub(crate) holder: String,
    /// The id of its image.
    pub(crate) base: String,
    /// A name that always means that image, if one is known.
    pub(crate) base_name: Option<String>,
    /// Whether a snapshot has taken its files, and it has got no others yet.
    pub(crate) is_sealed: bool,
    /// Whether its image is known to have the tag that keeps it for the layers on it.
    pub(crate) has_tagged_base: bool,
    /// Its caches and in-memory directories, and the user who owns the directories that are created above them.
    mount_points: Vec<PathBuf>,
    user: Option<String>,
    /// Cancelled when the container has stopped writing a layer.
    writing: Option<CancellationToken>,
}

/// The first root of a container.
#[derive(Default)]
pub(crate) struct FirstRoot {
    pub(crate) base: Base,
    pub(crate) base_name: Option<String>,
    pub(crate) layer: Option<String>,
    pub(crate) renames: bool,
    pub(crate) is_reused: bool,
    pub(crate) mount_points: Vec<PathBuf>,
    pub(crate) user: Option<String>,
}

impl Supervisors {
    /// Whether it is worth creating a container for [`give_root`](Self::give_root).
    pub(crate) fn may_give_roots(&self) -> Result<(), ContainerUse> {
        let State { has_worked, is_unfit, failed_at, .. } = *self.roots.state.lock();
        let is_paused = !has_worked && failed_at.is_some_and(|at| at.elapsed() < PAUSE);
        if self.duty().is_none_or(|duty| !duty.switches_roots) {
            Err(ContainerUse::Disabled)
        } else if is_unfit || self.api.is_podman() || is_paused || self.mounter.helper.has_failed() {
            Err(ContainerUse::NoLayers)
        } else {
            Ok(())
        }
    }

    /// Whether it is known that the mounter cannot serve this worker.
    pub(super) fn is_hopeless(&self) -> bool {
        self.roots.state.lock().is_unfit || self.api.is_podman() || self.is_direct()
    }

    /// Spares an Engine the trial, which would cost each local run a container, if its containers have a user namespace
    /// or the mounter would run under gVisor.
    pub(crate) fn note_engine(&self, info: &SystemInfo, has_gvisor_by_default: bool) {
        let mut options = info.security_options.iter().flatten();
        self.roots.state.lock().is_unfit =
            has_gvisor_by_default || options.any(|option| ["name=rootless", "name=userns"].contains(&&**option));
    }

    /// Why the Engine commits a container, although any kind of snapshot would do.
    pub(crate) fn why_commit(&self, container: &ContainerName) -> SnapshotWay {
        let has_failed = self.roots.state.lock().fallbacks.contains(container.as_str());
        match self.may_give_roots() {
            Err(_) if self.duty().is_some_and(|duty| !duty.switches_roots) => SnapshotWay::CommitConfigured,
            _ if has_failed && self.has_given_roots() => SnapshotWay::CommitAfterFailure,
            Ok(()) if !has_failed && !self.is_direct() => SnapshotWay::Ordinary,
            _ => SnapshotWay::CommitUnsupported,
        }
    }

    /// Prepares the creation of a container for [`give_root`](Self::give_root). The container mounts the store, so that
    /// the Engine prunes it neither after the mounter's end nor after the container's. Its supervisor starts no
    /// command until the mounter has taken that mount away.
    pub(crate) async fn plan_root(&self, container: &str, body: &mut ContainerCreateBody) -> Result<(), EngineError> {
        let files = &self.begun()?.files;
        let mount_point = files.dir(container).join(ROOTS_AT.trim_start_matches(MOUNTED_AT).trim_matches('/'));
        blocking(|| fs::create_dir_all(mount_point)).await.map_err(|error| disk(container, &error))?;
        let host = body.host_config.get_or_insert_default();
        if self.runtime().is_some() {
            runtime::plan_root(host, &files.empty_dir());
        } else {
            host.mounts.get_or_insert_default().push(Mount { read_only: Some(true), ..store_at(ROOTS_AT) });
        }
        Ok(())
    }

    /// Gives a new container its first root. After an error, the container must be removed.
    pub(crate) async fn give_root(&self, container: &str, first: FirstRoot) -> Result<(), EngineError> {
        let FirstRoot { base, base_name, layer, renames, is_reused, mount_points, user } = first;
        let supervised = self.connected(container)?;
        let holder = supervised.id.clone();
        let own = self.begun()?.files.dir(container);
        let volumes = supervised.image.volumes.iter().map(PathBuf::from);
        let all_points = mount_points.iter().map(|path| Path::new("/").join(path)).chain(volumes).collect();
        let rooted = Rooted { holder, base: base.id.clone(), base_name, mount_points, user, ..Rooted::default() };
        let (link, at) = (supervised.link.clone(), gofer::root_path(&supervised.id));
        let has_gofer = self.runtime().is_some();
        let describe = move || -> io::Result<_> {
            let pid = if has_gofer { gofer::gofer_of(supervised.pid)? } else { supervised.pid };
            let overlay = Overlay::of(pid, supervised.layer.as_deref())?;
            overlay.check_plain()?;
            let own = fs::metadata(own)?;
            Ok(RootOrder {
                container: supervised.id,
                pid,
                has_gofer,
                identity: (own.dev(), own.ino()),
                overlay,
                mount_points: all_points,
                ground: Ground { base, boot: BOOT_ID.clone() },
                layer,
                renames,
                is_reused,
            })
        };
        let order = blocking(describe).await.map_err(|error| failed(&error))?;
        let mut root = self.claim_mounter(helper::claim_root).await?;
        self.roots.state.lock().containers.insert(container.to_owned(), rooted);
        let opened = blocking(move || root.open(&order).map(|points| (root, points))).await;
        let (root, MountPoints { moves, parents }) = opened.map_err(|error| failed(&error))?;
        if has_gofer {
            link.call(|answer| Request::EnterRoot(EnterRoot { at, moves }, answer)).await?;
        } else if let Some(supervised) = self.containers().get_mut(container) {
            supervised.root = Some(Arc::new(Mutex::new(root)));
        }
        self.roots.state.lock().has_worked = true;
        self.adjust_root(container, parents).await
    }

    pub(crate) fn has_given_roots(&self) -> bool {
        self.roots.state.lock().has_worked
    }

    pub(crate) fn note_failed_root(&self) {
        self.roots.state.lock().failed_at = Some(Instant::now());
    }

    pub(crate) fn note_fallback(&self, container: &ContainerName) {
        self.roots.state.lock().fallbacks.insert(container.to_string());
    }

    /// Gives a container that was reset a root on another layer of the store, or on none.
    pub(crate) async fn switch(
        &self,
        container: &ContainerName,
        layer: Option<String>,
        user: Option<&str>,
    ) -> Result<(), EngineError> {
        let container = container.as_str();
        let parents = self.with_root(container, |root| root.switch(layer)).await?.parents;
        let user = unprivileged(user, self.connected(container)?.image.user.as_deref()).map(str::to_owned);
        self.change_rooted(container, |rooted| (rooted.is_sealed, rooted.user) = (false, user));
        self.adjust_root(container, parents).await
    }

    /// Makes one request about a container's root, which fails unless this process has given it one.
    pub(crate) async fn with_root<T: Send + 'static>(
        &self,
        container: &str,
        request: impl FnOnce(&mut Root) -> io::Result<T> + Send + 'static,
    ) -> Result<T, EngineError> {
        let root = self.connected(container)?.root;
        let root = root.ok_or_else(|| broken(container, "this process has not given it a root"))?;
        blocking(move || request(&mut root.lock())).await.map_err(|error| failed(&error))
    }

    /// Gives the step's user the directories that a new root has got above the step's mount points.
    pub(super) async fn adjust_root(&self, container: &str, parents: Vec<PathBuf>) -> Result<(), EngineError> {
        let Some(Rooted { mount_points, user: Some(user), .. }) = self.rooted(container) else { return Ok(()) };
        let Some(container) = ContainerName::parse(container) else { return Ok(()) };
        self.give_parents(&container, &user, parents, &mount_points).await
    }

    /// Makes a user the owner of those `made` directories that are above a mount point. They would otherwise belong to
    /// root, so a user with a cache at `~/.cache/pip` could not write to `~/.cache`.
    pub(crate) async fn give_parents(
        &self,
        container: &ContainerName,
        user: &str,
        mut made: Vec<PathBuf>,
        mount_points: &[PathBuf],
    ) -> Result<(), EngineError> {
        made.retain(|path| mount_points.iter().any(|mount| mount != path && mount.starts_with(path)));
        if made.is_empty() {
            return Ok(());
        }
        match Box::pin(self.inject(container, Some(user), "/", Cursor::new(directories_of_root(&made)))).await {
            // Ignore an unknown user here, because the command's start will fail and report it.
            Err(error) if error.class() == ErrorClass::Request => Ok(()),
            injected => injected,
        }
    }

    /// Names a layer of a container's root that somebody has deleted. Under gVisor, the container does not keep the store
    /// from being pruned while its worker is away.
    pub(super) async fn lost_stack(&self, container: &str) -> Option<String> {
        let holder = self.rooted(container)?.holder;
        let lost = self.in_any_store(|store| store.lost_layer(holder)).await.ok()?;
        lost.unwrap_or_else(|| Some("all".to_owned())).map(|layer| format!("{layer} in the volume {STORE_VOLUME}"))
    }

    pub(crate) fn rooted(&self, container: &str) -> Option<Rooted> {
        self.roots.state.lock().containers.get(container).cloned()
    }

    pub(crate) fn change_rooted(&self, container: &str, change: impl FnOnce(&mut Rooted)) {
        self.roots.state.lock().containers.get_mut(container).map(change);
    }

    /// Notes whether a container of the worker's previous process has a root of its own.
    pub(crate) fn resume_root(&self, container: &str, inspected: &ContainerInspectResponse) {
        if has_own_root(inspected) {
            let [holder, base] = [&inspected.id, &inspected.image].map(|id| id.clone().unwrap_or_default());
            let rooted = Rooted { holder, base, ..Rooted::default() };
            self.roots.state.lock().containers.entry(container.to_owned()).or_insert(rooted);
        }
    }

    /// Refuses a container whose root is not that of its last step any more.
    pub(crate) fn check_unsealed(&self, container: &ContainerName) -> Result<(), EngineError> {
        if self.rooted(container.as_str()).is_some_and(|rooted| rooted.is_sealed) {
            return Err(errors::refused("supervise", 400, format!("a snapshot has taken the files of {container}")));
        }
        Ok(())
    }

    /// Syncs the disk now and then, until the container has [stopped writing](Self::stop_syncing).
    pub(crate) fn sync_while_writing(self: &Arc<Self>, container: &ContainerName) {
        self.change_rooted(container.as_str(), |rooted| {
            let writing = self.api.life().child_token();
            rooted.writing.replace(writing.clone()).inspect(CancellationToken::cancel);
            let supervisors = Arc::clone(self);
            tokio::spawn(writing.run_until_cancelled_owned(async move { supervisors.keep_syncing().await }));
        });
    }

    pub(crate) fn stop_syncing(&self, container: &str) {
        self.change_rooted(container, |rooted| drop(rooted.writing.take().inspect(CancellationToken::cancel)));
    }

    /// Syncs the disk now and then. Returns only after a failure.
    pub(crate) async fn keep_syncing(&self) -> EngineError {
        let _only_one = self.roots.syncing.lock().await;
        loop {
            tokio::time::sleep(SYNC_EVERY).await;
            if let Err(error) = self.in_store(LayerStore::sync).await {
                return error;
            }
        }
    }

    /// Deletes the files of a removed container. Returns whether it had a root of its own. After a failure, the next
    /// listing of the store deletes them.
    pub(crate) async fn remove_root(&self, container: &str) -> bool {
        self.stop_syncing(container);
        self.roots.state.lock().fallbacks.remove(container);
        let Some(Rooted { holder, .. }) = self.roots.state.lock().containers.remove(container) else { return false };
        if let Err(error) = self.in_any_store(|store| store.remove_holder(holder, true)).await {
            tracing::debug!(container, %error, "cannot delete the files of a removed container yet");
        }
        true
    }
}
