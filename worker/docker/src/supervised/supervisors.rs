//! The containers of one Engine whose supervisors this process talks to.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bollard::models::{HostConfig, ImageConfig};
use longshore_engine::{ContainerName, EngineError, ExecMode, WorkerSetup};
use longshore_protocol::job::Resources;
use longshore_protocol::process::{blocking, watch};
use longshore_supervisor::network::Listeners;

use longshore_supervisor::overlay::{Overlay, Root};
use longshore_supervisor::wire::Contents;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::OnceCell;
use tokio_util::task::TaskTracker;

use super::errors::broken;
use super::files::Files;
use super::helper::Helper;
use super::link::{Link, Request};
use super::mounter::Mounter;
use super::opener::Opener;
use super::roots::Roots;
use super::start::Begun;
use crate::api::{Api, ProxyEnvironment};
use crate::containers::{self, Ipv6, has_cache_at};

/// How long a supervisor may take to exit before the Engine kills it. It exits at once, unless the host is swapping.
const END: Duration = Duration::from_secs(2);

pub(crate) struct Supervisors {
    pub(super) api: Api,
    /// The proxy variables that every command gets.
    pub(super) proxies: Arc<ProxyEnvironment>,
    pub(super) ipv6: Arc<Ipv6>,
    pub(super) mounter: Mounter,
    pub(super) router: Helper,
    /// The tasks that each keep the helper of one [`PidNamespace`](super::PidNamespace).
    pub(super) pid_namespaces: TaskTracker,
    pub(super) roots: Roots,
    /// Whether routing a network namespace has ever worked in this process.
    pub(super) has_routed: AtomicBool,
    begun: OnceLock<Begun>,
    /// Whether commands run with or without a supervisor. `None` until it is known whether supervisors work here.
    way: watch::Sender<Option<ExecMode>>,
    /// Whether the execution mode in `way` is untested: it comes from saved findings, or the disk is too full.
    is_assumed: AtomicBool,
    /// Whether containers can get an OOM score below 0. An Engine without `CAP_SYS_RESOURCE` (rootless, or in a
    /// container) cannot do that, and says only that the start failed.
    lowers_oom_score: AtomicBool,
    /// The containers with a supervisor, keyed by name. Whoever removes a container calls [`forget`](Self::forget).
    containers: Mutex<HashMap<String, Supervised>>,
}

/// A container with a supervisor.
#[derive(Clone)]
pub(super) struct Supervised {
    pub(super) link: Link,
    /// The container's id.
    pub(super) id: String,
    /// The supervisor's process id on the host.
    pub(super) pid: i32,
    pub(super) image: Arc<ImageDefaults>,
    /// The container's own layer on the Engine's disk, if the Engine names it.
    pub(super) layer: Option<PathBuf>,
    /// The overlay directories of the container's root, if the worker can see them.
    pub(super) overlay: Option<Arc<Overlay>>,
    /// The container's current limits.
    pub(super) resources: Resources,
    /// The result of the supervisor's last scan of the container's files, which is used to check a commit. It is
    /// cleared when another command starts.
    pub(super) contents: Option<Contents>,
    /// Set if this process has given the container a root of its own, and can give it the next.
    pub(super) root: Option<Arc<Mutex<Root>>>,
    /// Held while files are extracted, because all extractions from a container use the same socket.
    pub(super) extracting: Arc<tokio::sync::Mutex<()>>,
    /// Set when the worker first needs a socket in the container's network namespace.
    pub(super) opener: Arc<OnceCell<Arc<Opener>>>,
    pub(super) routing: Arc<tokio::sync::Mutex<Routing>>,
}

/// Whether a container's network namespace is routed to the worker.
#[derive(Default)]
pub(super) enum Routing {
    #[default]
    None,
    /// The namespace may have some or all of the rules, but this process has no sockets in it.
    Unserved,
    Served(Listeners),
}

/// The defaults that an image's configuration sets for commands, such as their user and environment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ImageDefaults {
    pub(super) env: Vec<(String, String)>,
    pub(super) workdir: Option<String>,
    pub(super) user: Option<String>,
    pub(super) volumes: Vec<String>,
}

impl ImageDefaults {
    pub(super) fn of(config: Option<&ImageConfig>) -> Self {
        let Some(config) = config else { return Self::default() };
        let set = |value: &Option<String>| value.clone().filter(|value| !value.is_empty());
        let env = config.env.iter().flatten().filter_map(|entry| {
            // A name without a value means "not set".
            entry.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()))
        });
        Self {
            env: env.collect(),
            workdir: set(&config.working_dir),
            user: set(&config.user),
            volumes: volumes_of(Some(config)),
        }
    }

    /// Removes from the list each VOLUME at which a cache is mounted. VOLUMEs are emptied between commands, and a cache
    /// must not be.
    pub(super) fn without_caches(mut self, host: Option<&HostConfig>) -> Self {
        self.volumes.retain(|volume| !has_cache_at(host, volume));
        self
    }
}

/// The VOLUMEs that an image declares, in order.
pub(crate) fn volumes_of(config: Option<&ImageConfig>) -> Vec<String> {
    let mut volumes: Vec<_> = config.and_then(|config| config.volumes.clone()).into_iter().flatten().collect();
    volumes.sort_unstable();
    volumes
}

impl Supervisors {
    pub(crate) fn new(api: Api, proxies: Arc<ProxyEnvironment>, ipv6: Arc<Ipv6>) -> Self {
        let because = "the worker has not started".to_owned();
        let (way, _) = watch::channel(Some(ExecMode::Direct { because }));
        Self {
            api,
            proxies,
            ipv6,
            mounter: Mounter::default(),
            router: Helper::default(),
            pid_namespaces: TaskTracker::new(),
            roots: Roots::default(),
            has_routed: AtomicBool::new(false),

            begun: OnceLock::new(),
            way,
            is_assumed: AtomicBool::new(false),
            lowers_oom_score: AtomicBool::new(true),
            containers: Mutex::default(),
        }
    }

    /// Returns the path of a layer of this container that is missing from the disk. Returns `None` if no layer is
    /// missing, or if the worker cannot see the layers.
    pub(crate) async fn lost_layer(&self, container: &ContainerName) -> Option<String> {
        if let Some(layer) = Box::pin(self.lost_stack(container.as_str())).await {
            return Some(layer);
        }
        let overlay = self.find(container.as_str())?.overlay?;
        blocking(move || overlay.lost_layer().map(|layer| layer.display().to_string())).await
    }

    /// Unpacks the supervisor's binary for a worker. Returns `false` if an earlier call has done so. An error gives the
    /// reason why supervisors cannot be used.
    pub(crate) async fn begin(&self, duty: WorkerSetup) -> Result<bool, String> {
        if duty.direct {
            return Err("it was asked for".to_owned());
        }
        let dir = duty.dir.clone();
        let has_keys = duty.runtime.is_some();
        let certificates = duty.ca_certificates.clone();
        let files = blocking(move || {
            let files = Files::unpack(&dir)?.with_ca_certificates(&certificates)?;
            if has_keys { files.with_keys() } else { Ok(files) }
        })
        .await;
        let files =
            files.map_err(|error| format!("the supervisor cannot be unpacked in {}: {error}", duty.dir.display()))?;
        let files = Arc::new(files);
        self.mounter.files.get_or_init(|| Arc::clone(&files));
        Ok(self.begun.set(Begun { duty, files }).is_ok())
    }

    pub(super) fn begun(&self) -> Result<&Begun, EngineError> {
        let not_begun = || EngineError::Refused {
            operation: "supervise",
            status: 400,
            reason: "there is no supervisor here: the worker has not started, or runs without one".to_owned(),
        };
        self.begun.get().ok_or_else(not_begun)
    }

    /// The settings that the worker passed to `begin`, or `None` if no supervisor was unpacked.
    pub(crate) fn duty(&self) -> Option<&WorkerSetup> {
        self.begun.get().map(|begun| &begun.duty)
    }

    /// A directory for temporary files.
    pub(crate) fn scratch(&self) -> Result<&Path, EngineError> {
        Ok(&self.begun()?.duty.dir)
    }

    /// The runtime of the worker's containers, if it is not the Engine's default.
    pub(crate) fn runtime(&self) -> Option<&str> {
        self.duty()?.runtime.as_deref()
    }

    /// Returns whether commands run with or without a supervisor, and waits until that is known.
    pub(crate) async fn exec_mode(&self) -> ExecMode {
        let mut way = self.way.subscribe();
        let found = way.wait_for(Option::is_some).await.map(|way| way.clone());
        found.ok().flatten().expect("INVARIANT: the sender lives as long as `self`, and a value was waited for")
    }

    /// Whether it is known that commands run without a supervisor.
    pub(super) fn is_direct(&self) -> bool {
        self.way.borrow().as_ref().is_some_and(|way| *way != ExecMode::Supervised)
    }

    pub(crate) fn set_way(&self, way: Option<ExecMode>) {
        self.way.send_replace(way);
    }

    /// Takes for granted that supervisors work, until a container fails.
    pub(crate) fn assume(&self) {
        self.is_assumed.store(true, Ordering::SeqCst);
        self.set_way(Some(ExecMode::Supervised));
    }

    /// Stops assuming that supervisors work. Returns whether that was still assumed, so only one caller gets `true`.
    pub(crate) fn end_assumption(&self) -> bool {
        self.is_assumed.swap(false, Ordering::SeqCst)
    }

    /// Drops the assumption that supervisors work, because a container did not start. Returns whether the execution
    /// mode will now be detected again.
    pub(crate) fn doubt(&self) -> bool {
        // End the assumption that supervisors work and clear the execution mode under the same lock, so that other
        // tasks see both changes together.
        let unless_known = |way: &mut Option<ExecMode>| self.end_assumption() && way.take().is_some();
        self.way.send_if_modified(unless_known) || self.way.borrow().is_none()
    }

    pub(crate) async fn until_doubted(&self) {
        drop(self.way.subscribe().wait_for(Option::is_none).await);
    }

    pub(crate) fn lowers_oom_score(&self) -> bool {
        self.lowers_oom_score.load(Ordering::Relaxed)
    }

    /// Stops giving new containers a lowered OOM score. Returns whether the lowering was still enabled.
    pub(crate) fn leave_oom_score(&self) -> bool {
        self.lowers_oom_score.swap(false, Ordering::Relaxed)
    }

    pub(super) fn containers(&self) -> MutexGuard<'_, HashMap<String, Supervised>> {
        self.containers.lock()
    }

    pub(super) fn find(&self, container: &str) -> Option<Supervised> {
        self.containers().get(container).cloned()
    }

    /// Finds a container that must have a supervisor.
    pub(super) async fn require(&self, container: &ContainerName) -> Result<Supervised, EngineError> {
        if let Some(found) = self.find(container.as_str()) {
            return Ok(found);
        }
        self.api.inspect(container.as_str()).await?;
        self.connected(container.as_str())
    }

    pub(super) fn connected(&self, container: &str) -> Result<Supervised, EngineError> {
        self.find(container).ok_or_else(|| broken(container, "this worker is not connected to its supervisor"))
    }

    /// The facts about a container's files that matter for a commit, if its supervisor has searched the files.
    pub(crate) fn contents(&self, container: &ContainerName) -> Option<Contents> {
        self.find(container.as_str())?.contents
    }

    pub(super) fn note_contents(&self, container: &str, contents: Option<Contents>) {
        if let Some(found) = self.containers().get_mut(container) {
            found.contents = contents;
        }
    }

    /// Tells a container's supervisor to exit, which stops the container. The Engine removes a stopped container six
    /// times as fast as a running one. Does nothing if no supervisor is connected.
    pub(crate) async fn end(&self, container: &str) {
        let Some(found) = self.find(container) else { return };
        match tokio::time::timeout(END, found.link.call(Request::End)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(container, %error, "the supervisor is not connected: it will be killed"),
            Err(_) => tracing::debug!(container, "the supervisor does not end: it will be killed"),
        }
    }

    /// Removes a container, after [ending](Self::end) its supervisor if it has one.
    pub(crate) async fn remove(&self, container: &str) -> Result<(), EngineError> {
        self.end(container).await;
        containers::remove(&self.api, container).await?;
        self.forget(container).await;
        Ok(())
    }

    /// Removes the helper containers. Called when the worker stops.
    pub(crate) async fn end_helpers(&self) {
        if let Ok(begun) = self.begun() {
            self.router.end(&self.api, &begun.files).await;
        }
        self.end_pid_namespaces().await;
        self.end_mounter().await;
    }

    /// Forgets a container that was removed, and removes its directory.
    pub(crate) async fn forget(&self, container: &str) {
        self.containers().remove(container);
        let Some(begun) = self.begun.get() else { return };
        let files = Arc::clone(&begun.files);
        let name = container.to_owned();
        if let Err(error) = blocking(move || files.remove_dir(&name)).await {
            tracing::warn!(container, %error, "the directory of a removed container could not be removed");
        }
    }

    /// Lists the per-container directories that exist on the worker's disk.
    pub(crate) async fn directories(&self) -> Option<Directories> {
        let files = Arc::clone(&self.begun.get()?.files);
        let listing = Arc::clone(&files);
        let names = blocking(move || listing.list()).await.ok()?;
        Some(Directories { files, names })
    }
}

/// A list of containers' directories, some of which a crash may have left behind.
pub(crate) struct Directories {
    files: Arc<Files>,
    names: std::collections::HashSet<String>,
}

impl Directories {
    /// Removes the directories that belong to none of these containers.
    pub(crate) async fn retain(self, containers: Vec<String>) {
        blocking(move || self.files.retain(&self.names, &containers)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_images_name_without_a_value_is_not_set() {
        let config = ImageConfig {
            env: Some(vec!["PATH=/bin".into(), "TOKEN".into(), "A=b=c".into()]),
            user: Some(String::new()),
            working_dir: Some("/w".into()),
            volumes: Some(vec!["/z".into(), "/a".into()]),
            ..Default::default()
        };
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let defaults = ImageDefaults::of(Some(&config));
        assert_eq!(defaults.env, [pair("PATH", "/bin"), pair("A", "b=c")]);
        assert_eq!((defaults.workdir.as_deref(), defaults.user), (Some("/w"), None));
        assert_eq!(defaults.volumes, ["/a", "/z"]);
    }
}
