//! The viewer: a container, `longshore.<worker>.view`, that reads and exchanges the Engine's layers for a worker that
//! is not root (`docs/internals/decisions/siblings.md`). No step runs in it.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bollard::models::{ContainerCreateBody, HostConfig, Mount, MountBindOptions, MountType};
use bollard::query_parameters::WaitContainerOptionsBuilder;
use futures_util::StreamExt as _;
use longshore_engine::EngineError;
use longshore_protocol::job::Resources;
use longshore_protocol::process::blocking;
use tokio::net::UnixListener;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::errors::broken;
use super::files::Files;
use super::start::{Begun, MOUNTED_AT};
use crate::api::Api;
use crate::containers;
use crate::images::{EMPTY_IMAGE, ensure_empty_image};

/// The viewer needs these capabilities to read files of any owner, and the overlay's `trusted.` attributes.
const CAPABILITIES: [&str; 2] = ["DAC_OVERRIDE", "SYS_ADMIN"];

/// A layer from another host can have files of any owner, mode and type.
const CAPABILITIES_TO_EXCHANGE: [&str; 5] = ["CHOWN", "FOWNER", "FSETID", "MKNOD", "SETFCAP"];

/// The timeout for the viewer to connect. The viewer connects within a millisecond, or within seconds on a host that is
/// swapping. A step is waiting meanwhile.
const CONNECT: Duration = Duration::from_secs(5);

/// The timeout for a response from the viewer container. Comparing a container's files reads a few MiB at most, so a
/// viewer that is silent for this long is frozen.
const ANSWER: Duration = Duration::from_secs(30);

/// The minimum time between a failed start of the viewer and the next try. An Engine that refuses a viewer is likely to
/// do so again, and each try delays a step.
const RETRY: Duration = Duration::from_mins(1);

/// How long to wait for the viewer to exit before it is killed. Normally it exits as soon as its socket closes, and the
/// Engine removes it.
const END: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Viewer {
    /// Whether the worker expects to reset containers. The viewer is started only then, because starting it takes as
    /// long as starting a step's container.
    is_wanted: AtomicBool,
    state: Mutex<ViewerState>,
}

#[derive(Default)]
enum ViewerState {
    #[default]
    Unstarted,
    Running(Running),
    /// The viewer's last start was cancelled, and may have left its container.
    Interrupted,
    /// The viewer's last start failed at this time.
    Failed(Instant),
    /// The worker has stopped.
    Ended,
}

struct Running {
    listener: UnixListener,
    /// The viewer's process id on the host.
    pid: i32,
}

impl Viewer {
    pub(super) fn want(&self) {
        self.is_wanted.store(true, Ordering::Relaxed);
    }

    /// Returns a connection to the viewer, which `open` dedicates to a baseline or to a call.
    /// Starts the viewer if it is not running. `layers` is the directory with all layers.
    pub(super) async fn claim<T>(
        &self,
        api: &Api,
        begun: &Begun,
        layers: &Path,
        open: fn(UnixStream) -> io::Result<T>,
    ) -> io::Result<T> {
        if !self.is_wanted.load(Ordering::Relaxed) {
            return Err(io::Error::other("no sibling has needed a viewer of the layers yet"));
        }
        let mut state = self.state.lock().await;
        match &*state {
            ViewerState::Running(running) => match running.accept().await.and_then(open) {
                Ok(viewed) => return Ok(viewed),
                // The viewer has ended, for example because the Engine restarted, so start a new one below.
                Err(error) => tracing::debug!(%error, "the viewer of the layers has ended"),
            },
            ViewerState::Unstarted | ViewerState::Interrupted => {}
            ViewerState::Failed(at) if at.elapsed() > RETRY => {}
            ViewerState::Failed(_) | ViewerState::Ended => {
                return Err(io::Error::other("there is no viewer of the layers"));
            }
        }
        *state = ViewerState::Interrupted;
        let started = async {
            let running = start(api, begun, layers).await.map_err(io::Error::other)?;
            let viewed = running.accept().await.and_then(open)?;
            *state = ViewerState::Running(running);
            Ok(viewed)
        };
        let started = started.await;
        started.inspect_err(|error: &io::Error| {
            *state = ViewerState::Failed(Instant::now());
            tracing::info!(%error, "no container can read the Engine's layers for this user: each step gets a new one");
        })
    }

    /// Removes the viewer, and starts none from now on.
    pub(super) async fn end(&self, api: &Api, begun: &Begun) {
        let name = name(begun);
        let mut state = self.state.lock().await;
        // Replacing the state closes the viewer's socket.
        if matches!(std::mem::replace(&mut *state, ViewerState::Ended), ViewerState::Unstarted | ViewerState::Ended) {
            return;
        }
        // Wait for the viewer to exit by itself first, because Docker 20.10 fails to kill a container that is just
        // ending.
        let options = WaitContainerOptionsBuilder::new().condition("removed").build();
        drop(timeout(END, api.client().wait_container(&name, Some(options)).next()).await);
        if let Err(error) = containers::remove(api, &name).await {
            tracing::warn!(container = name, %error, "cannot remove the helper container that reads layers");
        }
        let files = Arc::clone(&begun.files);
        if let Err(error) = blocking(move || files.remove_dir(&name)).await {
            tracing::debug!(%error, "cannot remove the directory of the helper container that reads layers");
        }
    }
}

impl Running {
    async fn accept(&self) -> io::Result<UnixStream> {
        let accept = async {
            loop {
                let (stream, _) = self.listener.accept().await?;
                // Check that the peer is the viewer process. Any user can connect to this socket, and the data that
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

fn name(begun: &Begun) -> String {
    format!("longshore.{}.view", begun.duty.worker)
}

async fn start(api: &Api, begun: &Begun, layers: &Path) -> Result<Running, EngineError> {
    let name = name(begun);
    // Remove any earlier viewer container, which might still be ending or might never have started.
    containers::remove(api, &name).await?;
    ensure_empty_image(api).await?;
    let listener = begun.listen(&name, Files::install_viewer).await?;
    containers::create(api, &name, body(&begun.files.dir(&name), layers, begun.duty.exchanges)).await?;
    containers::start(api, &name).await?;
    let pid = api.inspect(&name).await?.state.and_then(|state| i32::try_from(state.pid?).ok());
    let pid = pid.filter(|pid| *pid > 0).ok_or_else(|| broken(&name, "it ended at once"))?;
    Ok(Running { listener, pid })
}

fn body(own: &Path, layers: &Path, exchanges: bool) -> ContainerCreateBody {
    let capabilities = CAPABILITIES.into_iter().chain(CAPABILITIES_TO_EXCHANGE.into_iter().filter(|_| exchanges));
    let mount = |source: &Path, target: &Path| Mount {
        typ: Some(MountType::BIND),
        source: Some(source.display().to_string()),
        target: Some(target.display().to_string()),
        read_only: Some(true),
        // Mount the layers without their submounts. The submounts are the root file systems of running containers, and
        // the viewer must not prevent them from being unmounted.
        bind_options: Some(MountBindOptions { non_recursive: Some(true), ..Default::default() }),
        ..Default::default()
    };
    ContainerCreateBody {
        image: Some(EMPTY_IMAGE.to_owned()),
        entrypoint: Some(["viewer", "sock"].map(|file| format!("{MOUNTED_AT}/{file}")).to_vec()),
        network_disabled: Some(true), // skips the Engine's network setup
        host_config: Some(HostConfig {
            mounts: Some(vec![
                mount(own, Path::new(MOUNTED_AT)),
                Mount { read_only: Some(!exchanges), ..mount(layers, layers) },
            ]),
            cap_add: Some(capabilities.map(str::to_owned).collect()),
            network_mode: Some("none".to_owned()),
            readonly_rootfs: Some(true),
            auto_remove: Some(true), // removes the viewer even if the worker is killed
            ..containers::host_config(&Resources::default())
        }),
        ..Default::default()
    }
}
