//! Creates containers whose first process is a supervisor.

use std::io;
use std::os::unix::net::UnixListener as StdUnixListener;
use std::sync::Arc;
use std::time::Duration;

use bollard::Docker;
use bollard::models::{ContainerCreateBody, HostConfig, ImageConfig};
use longshore_engine::EngineError;
use longshore_protocol::job::{Network, Resources};
use longshore_protocol::process::blocking;
use longshore_supervisor::overlay::Overlay;
use longshore_supervisor::wire::EXIT_PLACEHOLDER;
use tokio::net::UnixListener;
use tokio::sync::oneshot;
use uuid::Uuid;

use super::door::{Door, Proof};
use super::errors::{broken, disk};
use super::files::Files;
use super::link::{self, Identity, Opening};
use super::runtime;
use super::start::{Begun, MOUNTED_AT};
use super::supervisors::{ImageDefaults, Supervised, Supervisors};
use crate::containers::{self, layer_of, podman};
use crate::images::{EMPTY_IMAGE, ensure_empty_image};

/// The supervisor's OOM score. The supervisor raises the score of everything that it starts, so the kernel kills the
/// step's processes first. Even if the Engine cannot set this score, the supervisor is killed last, because it uses
/// only 1 MB.
pub(super) const OOM_SCORE_ADJ: i64 = -999;

impl Supervisors {
    /// Creates a container with the image and host configuration of `body`, and waits for its supervisor. On an error
    /// no container with that name is left, unless one existed before ([`EngineError::Refused`] with 409).
    pub(crate) async fn create(
        &self,
        name: &str,
        mut body: ContainerCreateBody,
        image: Option<&ImageConfig>,
        resources: Resources,
    ) -> Result<(), EngineError> {
        let image = ImageDefaults::of(image).without_caches(body.host_config.as_ref());
        // The future is boxed because it holds three large request bodies.
        match Box::pin(self.create_once(name, body.clone(), image.clone(), resources)).await {
            // Retry without IPv6 if the kernel lacks it. The worker finds that out when it starts its first container.
            // That container can belong to a step, if the pooled network namespaces were taken over from an earlier
            // process.
            Err(error) if self.ipv6.give_up(&error, &mut body) => {
                tracing::debug!(%error, "the kernel has no IPv6: containers do without it");
                Box::pin(self.create_once(name, body, image, resources)).await
            }
            created => created,
        }
    }

    /// Creates an empty container in which a feature can be tried, and returns its name.
    pub(crate) async fn create_for_trial(&self) -> Result<String, EngineError> {
        let (name, body) = self.describe_trial().await?;
        Box::pin(self.create(&name, body, None, Resources::default())).await.map(|()| name)
    }

    pub(super) async fn describe_trial(&self) -> Result<(String, ContainerCreateBody), EngineError> {
        // A restarted worker removes containers with such names.
        let name = format!("longshore.{}.sync.{}", self.api.worker(), Uuid::new_v4().simple());
        let body = ContainerCreateBody {
            image: Some(EMPTY_IMAGE.to_owned()),
            host_config: Some(containers::host_config(&Resources::default())),
            network_disabled: Some(self.runtime().is_none()),
            ..Default::default()
        };
        ensure_empty_image(&self.api).await?;
        Ok((name, containers::own_network(body, Network::None, false)))
    }

    async fn create_once(
        &self,
        name: &str,
        mut body: ContainerCreateBody,
        image: ImageDefaults,
        resources: Resources,
    ) -> Result<(), EngineError> {
        let begun = self.begun()?;
        let files = Arc::clone(&begun.files);
        let of_name = name.to_owned();
        // Create the supervisor's directory first. The Engine refuses to create a container if the source of a mount is
        // missing.
        blocking(move || files.make_dir(&of_name)).await.map_err(|error| disk(name, &error))?;
        let dir = begun.files.dir(name).display().to_string();
        add_supervisor(&mut body, &image, self.lowers_oom_score(), dir, begun.duty.orphan);
        if self.api.is_podman() {
            let written = podman::write_network_files(&begun.files.dir(name), &mut body).await;
            written.map_err(|error| disk(name, &error))?;
        }
        let mut probes = [].as_slice();
        if let (Some(runtime), Some(host)) = (self.runtime(), &mut body.host_config) {
            probes = runtime::apply(host, runtime, &begun.files.empty_dir(), &image.volumes);
            host.pids_limit = runtime::outer(resources).pids.map(i64::from).or(host.pids_limit);
        }
        if is_read_only(&body) {
            probes = &[];
        }
        containers::create(&self.api, name, body).await?;

        match self.start_supervisor(begun, name, probes).await {
            Ok(connected) => {
                let supervised = Supervised { image: Arc::new(image), resources, ..connected };
                self.containers().insert(name.to_owned(), supervised);
                Ok(())
            }
            Err(error) => {
                let error = Box::pin(self.unfilled_image(name)).await.unwrap_or(error);
                if let Err(error) = containers::remove(&self.api, name).await {
                    tracing::warn!(container = name, %error, "a container without a supervisor was not removed");
                }
                self.forget(name).await;
                Err(error)
            }
        }
    }

    /// The error for a container whose supervisor has found a placeholder among its layers.
    async fn unfilled_image(&self, name: &str) -> Option<EngineError> {
        let inspected = self.api.inspect(name).await.ok()?;
        (inspected.state?.exit_code == Some(EXIT_PLACEHOLDER.into())).then(|| EngineError::NoImage {
            reference: inspected.config.and_then(|config| config.image).unwrap_or_default(),
            reason: "one of its layers has never got its files".to_owned(),
        })
    }

    /// Starts a created container, and waits until its supervisor has connected.
    async fn start_supervisor(&self, begun: &Begun, name: &str, probes: &[&str]) -> Result<Supervised, EngineError> {
        let listener = begun.listen(name, Files::install).await?;
        containers::start(&self.api, name).await.map_err(|error| match error {
            // Report a refusal as a server error. The step's command has no part in this start, so a refusal is not the
            // step's fault.
            EngineError::Refused { operation, status, reason } => {
                EngineError::Refused { operation, status: status.max(500), reason }
            }
            error => error,
        })?;
        let (answer, opened) = oneshot::channel();
        let connected = self.connect(begun, name, listener, Opening::New(answer)).await?;
        connected.link.answer(opened).await?;
        if self.runtime().is_some() {
            Box::pin(runtime::check_writes(&self.api, name, probes)).await?;
            let files = Arc::clone(&begun.files);
            let of_name = name.to_owned();
            blocking(move || files.remove_key(&of_name)).await.map_err(|error| disk(name, &error))?;
        }
        Ok(connected)
    }

    /// Opens the link to the supervisor of a running container. The result of the first handshake is sent through
    /// `opening`. The caller must fill in the image and the limits of the returned value.
    pub(super) async fn connect(
        &self,
        begun: &Begun,
        name: &str,
        listener: UnixListener,
        opening: Opening,
    ) -> Result<Supervised, EngineError> {
        let inspected = self.api.inspect(name).await?;
        let layer = layer_of(&inspected);
        let state = inspected.state.unwrap_or_default();
        // Read the supervisor's pid after the start: as long as the container's first process runs, no other process
        // has this number.
        let pid = state.pid.and_then(|pid| i32::try_from(pid).ok()).filter(|pid| *pid > 0);
        let Some(pid) = pid.filter(|_| state.running == Some(true)) else {
            let code = state.exit_code.unwrap_or_default();
            return Err(broken(name, &format!("its supervisor ended at once, with exit code {code}")));
        };
        let client = Docker::clone(self.api.client());
        let has_runtime = self.runtime().is_some();
        let identity = Identity { container: name.to_owned(), pid, client, orphan: begun.duty.orphan, has_runtime };
        let link = link::open(identity, begun.door(name, pid, listener), opening, self.api.life().clone());
        let upper = layer.clone();
        let overlay =
            blocking(move || Overlay::of(pid, upper.as_deref()).and_then(|it| it.check_seen().map(|()| it))).await;
        let unseen = |error: &io::Error| tracing::debug!(container = name, %error, "cannot see a container's layers");
        let overlay = overlay.inspect_err(unseen).ok().map(Arc::new);
        let image = Arc::default();
        let resources = Resources::default();
        Ok(Supervised {
            link,
            id: inspected.id.unwrap_or_default(),
            pid,
            image,
            layer,
            overlay,
            resources,
            contents: None,
            root: None,
            extracting: Arc::default(),
            opener: Arc::default(),
            routing: Arc::default(),
        })
    }
}

impl Begun {
    /// Wraps a listener so that it accepts only the container's supervisor. `pid` is the container's first process.
    pub(super) fn door(&self, container: &str, pid: i32, listener: UnixListener) -> Door {
        Door::new(listener, self.files.key(container).map_or(Proof::Process(pid), Proof::Key))
    }

    /// Listens on a Unix socket in the directory that is mounted into a container.
    pub(super) async fn listen(
        &self,
        container: &str,
        listen: fn(&Files, &str) -> io::Result<StdUnixListener>,
    ) -> Result<UnixListener, EngineError> {
        let files = Arc::clone(&self.files);
        let name = container.to_owned();
        let listener = blocking(move || listen(&files, &name)).await;
        listener.and_then(UnixListener::from_std).map_err(|error| disk(container, &error))
    }
}

fn is_read_only(body: &ContainerCreateBody) -> bool {
    body.host_config.as_ref().is_some_and(|host| host.readonly_rootfs == Some(true))
}

/// Makes the supervisor the first process of a new container.
fn add_supervisor(
    body: &mut ContainerCreateBody,
    image: &ImageDefaults,
    lowers_oom_score: bool,
    dir: String,
    orphan: Duration,
) {
    let mut argv = ["supervisor", "sock"].map(|file| format!("{MOUNTED_AT}/{file}")).to_vec();
    // P17: pass the time after which a supervisor without a worker exits as a command-line argument. The timeout then
    // applies even if the worker is killed before the supervisor has connected.
    argv.push(orphan.as_millis().to_string());
    body.entrypoint = Some(argv);
    // Run the supervisor as root. Set the user explicitly only if the image's user is not root, because snapshots
    // inherit this setting.
    body.user = image.user.as_deref().filter(|user| !matches!(*user, "0" | "root")).map(|_| "0".to_owned());
    // Only the Engine can create a missing working directory on a read-only root.
    if !is_read_only(body) {
        body.working_dir = image.workdir.as_deref().filter(|dir| *dir != "/").map(|_| "/".to_owned());
    }
    let host = body.host_config.get_or_insert_with(HostConfig::default);
    host.oom_score_adj = lowers_oom_score.then_some(OOM_SCORE_ADJ);
    host.mounts.get_or_insert_default().push(containers::read_only_bind(dir, MOUNTED_AT));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body_with_supervisor(user: Option<&str>, workdir: Option<&str>) -> ContainerCreateBody {
        let image =
            ImageDefaults { user: user.map(str::to_owned), workdir: workdir.map(str::to_owned), ..Default::default() };
        let mut body = ContainerCreateBody::default();
        add_supervisor(&mut body, &image, true, "/state/c/x".to_owned(), Duration::from_secs(3));
        body
    }

    #[test]
    fn only_what_the_image_sets_is_replaced() {
        for (user, workdir) in [(None, None), (Some("root"), Some("/")), (Some("0"), None)] {
            let body = body_with_supervisor(user, workdir);
            assert_eq!((body.user, body.working_dir), (None, None));
        }
        let body = body_with_supervisor(Some("me"), Some("/home/me"));
        assert_eq!((body.user.as_deref(), body.working_dir.as_deref()), (Some("0"), Some("/")));
        let argv = ["/dev/longshore/supervisor", "/dev/longshore/sock", "3000"];
        assert_eq!(body.entrypoint.unwrap(), argv);
        let mounts = body.host_config.unwrap().mounts.unwrap();
        assert_eq!(
            (mounts.len(), mounts[0].read_only, mounts[0].source.as_deref()),
            (1, Some(true), Some("/state/c/x"))
        );
    }
}
