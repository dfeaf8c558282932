//! A helper is a container that does what the worker cannot, and that never outlives it. No step runs in it.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bollard::models::{ContainerCreateBody, HostConfig, Mount, MountType, MountVolumeOptions};
use bollard::query_parameters::WaitContainerOptionsBuilder;
use futures_util::StreamExt as _;
use longshore_engine::EngineError;
use longshore_protocol::job::Resources;
use longshore_protocol::process::blocking;
use longshore_supervisor::overlay::STORE_AT;
use tokio::net::UnixListener;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use super::errors::{broken, disk};
use super::files::Files;
use super::seccomp;
use super::start::MOUNTED_AT;
use crate::api::Api;
use crate::containers;
use crate::images::{EMPTY_IMAGE, ensure_empty_image};

/// The volume that is the store of layers.
pub(crate) const STORE_VOLUME: &str = "longshore-layers";

/// The repository in which an image has a tag while a layer of the store rests on it.
pub(crate) const BASES: &str = "longshore-base";

/// With these capabilities a helper can read and create files of any owner, mode and type, with the overlay's
/// `trusted.` attributes.
const FOR_LAYERS: [&str; 7] = ["DAC_OVERRIDE", "SYS_ADMIN", "CHOWN", "FOWNER", "FSETID", "MKNOD", "SETFCAP"];

/// The first two let the mounter enter a container's mount namespace. An overlay works with the rights of whoever has
/// mounted it, and needs the third to keep a file's inode number when the file is first written.
const FOR_ROOTS: [&str; 3] = ["SYS_PTRACE", "SYS_CHROOT", "DAC_READ_SEARCH"];

/// The timeout for the helper to connect. The helper connects within a millisecond, or within seconds on a host that is
/// swapping. A step is waiting meanwhile.
const CONNECT: Duration = Duration::from_secs(5);

/// The timeout for a response from the helper container. A call that can take longer sets its own.
const ANSWER: Duration = Duration::from_secs(30);

/// The minimum time between a failed start of the helper and the next try. An Engine that refuses a helper is likely to
/// do so again, and each try delays a step. That does not apply to a helper that has worked before.
const RETRY: Duration = Duration::from_mins(1);

/// How long to wait for the helper to exit before it is killed. Normally it exits as soon as its socket closes, and the
/// Engine removes it.
const END: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
pub(super) enum Role {
    /// `longshore.<worker>.init.<random>` is process 1 of a [namespace for processes](super::pid_namespace).
    Init,
    /// `longshore.<worker>.route` changes the network namespaces whose sockets the worker passes to it.
    Router,
    /// `longshore.<worker>.mount` is the [mounter](super::mounter).
    Mounter,
}

impl Role {
    pub(super) fn name(self, api: &Api) -> String {
        let worker = api.worker();
        match self {
            Self::Init => format!("longshore.{worker}.init.{}", Uuid::new_v4().simple()),
            Self::Router => format!("longshore.{worker}.route"),
            Self::Mounter => format!("longshore.{worker}.mount"),
        }
    }
}

#[derive(Default)]
pub(super) struct Helper {
    state: Mutex<HelperState>,
    is_running: AtomicBool,
    has_worked: AtomicBool,
    /// The container's name, from its first start.
    name: OnceLock<String>,
}

#[derive(Default)]
enum HelperState {
    #[default]
    Unstarted,
    Running(Running),
    /// The helper's last start was cancelled, and may have left its container.
    Interrupted,
    /// The helper's last start failed at this time.
    Failed(Instant, EngineError),
    /// The worker has stopped.
    Ended,
}

/// A started helper, which exits when this value is dropped.
pub(super) struct Running {
    listener: UnixListener,
    /// The helper's process id on the host.
    pub(super) pid: i32,
}

impl Helper {
    /// Whether [`claim`](Self::claim) would fail at once, because the helper's last start has.
    pub(super) fn has_failed(&self) -> bool {
        self.state.try_lock().is_ok_and(|state| matches!(*state, HelperState::Failed(at, _) if at.elapsed() <= RETRY))
    }

    /// Whether the last claim has succeeded. The helper may have ended since.
    pub(super) fn is_running(&self) -> bool {
        self.is_running.load(Ordering::Relaxed)
    }

    pub(super) fn has_worked(&self) -> bool {
        self.has_worked.load(Ordering::Relaxed)
    }

    /// Takes a failed start for a passing fault, as if the helper had worked before.
    pub(super) async fn expect_to_work(&self) {
        self.has_worked.store(true, Ordering::Relaxed);
        let mut state = self.state.lock().await;
        if matches!(*state, HelperState::Failed(..)) {
            *state = HelperState::Interrupted;
        }
    }

    /// Returns a connection to the helper, which `open` dedicates to a container or to a call.
    /// Starts the helper if it is not running. `role` must be the same in every call.
    pub(super) async fn claim<T>(
        &self,
        api: &Api,
        files: &Arc<Files>,
        role: Role,
        open: fn(UnixStream) -> io::Result<T>,
    ) -> Result<T, EngineError> {
        let name = self.name.get_or_init(|| role.name(api));
        let mut state = self.state.lock().await;
        match &*state {
            HelperState::Running(running) => match running.accept().await.and_then(open) {
                Ok(claimed) => return Ok(claimed),
                // The helper has ended, for example because the Engine restarted, so start a new one below.
                Err(error) => tracing::debug!(%error, "the helper has ended"),
            },
            HelperState::Unstarted | HelperState::Interrupted => {}
            HelperState::Failed(at, _) if at.elapsed() > RETRY => {}
            HelperState::Failed(_, error) => return Err(error.clone()),
            HelperState::Ended => return Err(broken(name, "it is not running")),
        }
        *state = HelperState::Interrupted;
        self.is_running.store(false, Ordering::Relaxed);
        let started = async {
            let running = start(api, files, name, role).await?;
            let claimed = running.accept().await.and_then(open);
            Ok((claimed.map_err(|error| broken(name, &error.to_string()))?, running))
        };
        match started.await {
            Ok((claimed, running)) => {
                *state = HelperState::Running(running);
                self.is_running.store(true, Ordering::Relaxed);
                self.has_worked.store(true, Ordering::Relaxed);
                Ok(claimed)
            }
            Err(error @ (EngineError::Unreachable { .. } | EngineError::DiskFull { .. })) => Err(error),
            Err(error) => {
                if !self.has_worked() {
                    *state = HelperState::Failed(Instant::now(), error.clone());
                }
                tracing::info!(container = name, %error, "a helper container does not start; see `longshore doctor`");
                Err(error)
            }
        }
    }

    /// Removes the helper, and starts none from now on.
    pub(super) async fn end(&self, api: &Api, files: &Arc<Files>) {
        let mut state = self.state.lock().await;
        self.is_running.store(false, Ordering::Relaxed);
        // Replacing the state closes the helper's socket.
        if matches!(std::mem::replace(&mut *state, HelperState::Ended), HelperState::Unstarted | HelperState::Ended) {
            return;
        }
        if let Some(name) = self.name.get() {
            remove(api, files, name.clone()).await;
        }
    }
}

impl Running {
    async fn accept(&self) -> io::Result<UnixStream> {
        let accept = async {
            loop {
                let (stream, _) = self.listener.accept().await?;
                // Check that the peer is the helper process. Any user can connect to this socket, and the data that
                // arrives on it is written into containers.
                if stream.peer_cred()?.pid() == Some(self.pid) {
                    return stream.into_std();
                }
            }
        };
        let stream = timeout(CONNECT, accept).await??;
        stream.set_nonblocking(false)?;
        stream.set_read_timeout(Some(ANSWER))?;
        stream.set_write_timeout(Some(ANSWER))?;
        Ok(stream)
    }
}

pub(super) async fn start(api: &Api, files: &Arc<Files>, name: &str, role: Role) -> Result<Running, EngineError> {
    // Remove any earlier helper container, which might still be ending or might never have started.
    containers::remove(api, name).await?;
    ensure_empty_image(api).await?;
    let (installing, of_name) = (Arc::clone(files), name.to_owned());
    let listener = blocking(move || installing.install_helper(&of_name)).await;
    let listener = listener.and_then(UnixListener::from_std).map_err(|error| disk(name, &error))?;
    containers::create(api, name, body(&files.dir(name), role)).await?;
    containers::start(api, name).await?;
    let pid = api.inspect(name).await?.state.and_then(|state| i32::try_from(state.pid?).ok());
    let pid = pid.filter(|pid| *pid > 0).ok_or_else(|| broken(name, "it ended at once"))?;
    Ok(Running { listener, pid })
}

/// Removes a helper whose socket was closed.
pub(super) async fn remove(api: &Api, files: &Arc<Files>, name: String) {
    // Wait for the helper to exit by itself first, because Docker 20.10 fails to kill a container that is just ending.
    let options = WaitContainerOptionsBuilder::new().condition("removed").build();
    drop(timeout(END, api.client().wait_container(&name, Some(options)).next()).await);
    if let Err(error) = containers::remove(api, &name).await {
        tracing::warn!(container = name, %error, "cannot remove the helper container");
    }
    let files = Arc::clone(files);
    if let Err(error) = blocking(move || files.remove_dir(&name)).await {
        tracing::debug!(%error, "cannot remove the directory of the helper container");
    }
}

/// Mounts the store of layers. The Engine creates the volume if it is missing.
pub(super) fn store_at(target: &str) -> Mount {
    Mount {
        typ: Some(MountType::VOLUME),
        source: Some(STORE_VOLUME.to_owned()),
        target: Some(target.to_owned()),
        volume_options: Some(MountVolumeOptions { no_copy: Some(true), ..Default::default() }),
        ..Default::default()
    }
}

fn body(own: &Path, role: Role) -> ContainerCreateBody {
    let mut mounts = vec![containers::read_only_bind(own, MOUNTED_AT)];
    let mut host = containers::host_config(&Resources::default());
    let capabilities = match role {
        Role::Init => {
            // The processes in its namespace can see it, so it must have no right that they lack.
            Vec::new()
        }
        Role::Router => vec!["NET_ADMIN"],
        Role::Mounter => {
            mounts.push(store_at(STORE_AT));
            host.pid_mode = Some("host".to_owned());
            // Docker's AppArmor profile refuses `mount`, and its seccomp profile refuses `pivot_root`.
            let options = ["apparmor=unconfined".to_owned(), format!("seccomp={}", seccomp::mounter_profile())];
            host.security_opt.get_or_insert_default().extend(options);
            [&FOR_LAYERS[..], &FOR_ROOTS].concat()
        }
    };
    ContainerCreateBody {
        image: Some(EMPTY_IMAGE.to_owned()),
        entrypoint: Some(["helper", "sock"].map(|file| format!("{MOUNTED_AT}/{file}")).to_vec()),
        network_disabled: Some(true), // skips the Engine's network setup
        host_config: Some(HostConfig {
            mounts: Some(mounts),
            cap_add: Some(capabilities.into_iter().map(str::to_owned).collect()),
            network_mode: Some("none".to_owned()),
            readonly_rootfs: Some(true),
            auto_remove: Some(true), // removes the helper even if the worker is killed
            ..host
        }),
        ..Default::default()
    }
}
